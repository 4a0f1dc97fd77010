// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"fmt"
	"os"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
	"tandem/internal/image"
)

// A VM without a --name has the same MAC address whenever it starts, and another than the
// copy of its image, or than a second that runs beside it on a network that both see.
func TestMACOfUnnamed(t *testing.T) {
	mac := func(img *image.Image, network string) [6]byte {
		v := Settings{Name: "vm", Spec: vmspec.Parse(client.Spec{Network: network})}
		v.chooseMAC(img, false)
		return v.mac
	}
	mail, shop := &image.Image{Dir: t.TempDir()}, &image.Image{Dir: t.TempDir()}
	mail.Manifest.DiskTime, shop.Manifest.DiskTime = time.Now(), time.Now()
	first := mac(mail, "user")
	if again := mac(mail, "tap:t0"); again != first {
		t.Errorf("it was %x and is %x", first, again)
	}
	if second := mac(mail, "tap:t1"); second == first {
		t.Errorf("two that run have %x", first)
	}
	if other := mac(shop, "tap:t2"); other == first {
		t.Errorf("the copy has %x too", first)
	}
	named := Settings{Name: fmt.Sprint("web", os.Getpid()), Spec: vmspec.Parse(client.Spec{Network: "switch:./s"})}
	if named.chooseMAC(mail, true); named.mac != nic.MAC(named.Name, 0) {
		t.Errorf("with a name it has %x", named.mac)
	}
}

// What an earlier program has made keeps the address that its guest may know its card by.
// One that had to take another, because that was in use, keeps the other.
func TestMACOfOldImage(t *testing.T) {
	t.Setenv("XDG_STATE_HOME", t.TempDir())
	img := &image.Image{Dir: t.TempDir()}
	old := Settings{Name: fmt.Sprint("vm", os.Getpid()), Spec: vmspec.Parse(client.Spec{Network: "user"})}
	common := nic.MAC(old.Name, 0)
	if old.chooseMAC(img, false); old.mac != common {
		t.Errorf("it has %x", old.mac)
	}
	nic.HoldMAC(common)
	beside := old
	beside.Spec.Cards = nic.Cards([]string{"tap:t0"})
	beside.chooseMAC(img, false)
	if beside.mac == common {
		t.Error("it has the address of one that runs")
	}
	if old.chooseMAC(img, false); old.mac != beside.mac {
		t.Errorf("it had %x and has %x", beside.mac, old.mac)
	}
}
