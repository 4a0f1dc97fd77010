// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/site"
	"tandem/image"
	"tandem/registry"
	"tandem/vmspec"
)

// What the API's routes do that create, change and delete a VM.

func (n *Node) postVM(r *http.Request) (any, error) {
	q, err := api.Read[CreateRequest](r)
	if err != nil {
		return nil, err
	}
	if err := checkNew(q); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	q.Spec.OnCrash = cmp.Or(q.Spec.OnCrash, vmspec.OnCrashReset)
	warnings, err := n.prepareBoot(r.Context(), &q)
	if err != nil {
		return nil, err
	}
	if err := measure(r.Context(), &q.Spec); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	adopted, err := n.planAdoption(r.Context(), &q.Spec)
	if err != nil {
		return nil, err
	}
	replicated, err := n.nameReplicated(&q.Spec)
	if err != nil {
		return nil, err
	}
	c, s, err := n.lookVacant(r.Context(), q)
	if err != nil {
		return nil, err
	}
	v := registry.VM{Name: q.Name, Revision: 1, Asked: 1, Power: q.Start, FT: q.FT, Made: time.Now().UTC(), Spec: q.Spec}
	if err := checkMACs(s, v); err != nil {
		return nil, err
	}
	if err := checkBackups(s, v.Spec); err != nil {
		return nil, err
	}
	if warnings, err = q.excuse(warnings, n.checkNewSize(s, v)); err != nil {
		return nil, err
	}
	if _, err := n.imageSlots(v.Spec, adopted.without(replicated)); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if q.DryRun {
		return n.tryVM(s, v)
	}
	if err := s.Free(v.Name); err != nil {
		return nil, err
	}
	host := cmp.Or(adopted.host, n.set.Name)
	if len(replicated) > 0 && adopted.host == "" {
		if host, err = n.placeDisks(s, v, q.startsLater()); err != nil {
			return nil, err
		}
	}
	made, err := makeDisks(r.Context(), &v.Spec)
	if err != nil {
		return nil, err
	}
	fill, err := n.firstFilling(v, slices.Concat(made.slots, adopted.without(replicated)))
	adopted.addTo(&fill, v)
	fills := len(fill.Slots) > 0 || len(replicated) > 0
	v.Power = v.Power && !fills
	if err == nil {
		err = n.enroll(r.Context(), c, s, v)
	}
	if err != nil {
		made.drop()
		return nil, err
	}
	n.asked(r, c, v.Name, 0, "created; FT %v, started %v", q.FT, q.Start)
	n.warn(r.Context(), c, v.Name, append(warnings, adopted.warnings()...))
	if fills {
		if err = n.begin(r.Context(), s, host, v.Name, fill); err != nil {
			n.unmake(r.Context(), v, fill.Made, err)
		}
	}
	return v, err
}

// firstFilling is what the disks get that were made for a new VM: the first ones have the image's data.
func (n *Node) firstFilling(v registry.VM, made []int) (filling, error) {
	f := filling{Empty: true, Start: v.Power}
	for _, slot := range made {
		f.Made = append(f.Made, v.Spec.Disks[slot].Address())
	}
	slots, err := n.imageSlots(v.Spec, made)
	if err != nil {
		return f, api.Fail(http.StatusBadRequest, err)
	}
	if len(slots) > 0 {
		f.Image, f.Slots = v.Spec.Image, slots
	}
	return f, nil
}

// enroll makes a VM, which gets its disks and certificates.
func (n *Node) enroll(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
	if err := acquire(ctx, s, v.Name, v.Spec.Disks...); err != nil {
		return err
	}
	round := 0 // to be replaced at its start
	if n.settled(s) {
		round = s.Trust.Round
	}
	secrets, err := newSecrets(v.Name, round)
	if err != nil {
		return err
	}
	return c.CreateVM(ctx, s, v, secrets)
}

// leaveTime is how long a VM may take to be deleted whose disk the next one gets.
const leaveTime = 10 * time.Second

// lookVacant loads the registry once no other VM has the new one's disks.
func (n *Node) lookVacant(ctx context.Context, q CreateRequest) (*etcd.Client, *registry.Snapshot, error) {
	for end := time.Now().Add(leaveTime); ; {
		c, s, err := n.look(ctx)
		if err == nil {
			err = vacant(ctx, s, q.Name, q.Spec.Disks...)
		}
		if !errors.Is(err, errLeaving) || time.Now().After(end) {
			return c, s, err
		}
		select {
		case <-ctx.Done():
			return c, s, err
		case <-time.After(lookTime):
		}
	}
}

// tryVM says what would come of a new VM's start now.
func (n *Node) tryVM(s *registry.Snapshot, v registry.VM) (VMInfo, error) {
	if err := s.Free(v.Name); err != nil {
		return VMInfo{}, err
	}
	v.Power = true
	trial := *s
	trial.VMs = append(slices.Clone(s.VMs), v)
	d, o, err := n.planNew(&trial, v)
	if err != nil {
		return VMInfo{}, err
	}
	i := n.info(&trial, v, d, o)
	for _, a := range d.Actions {
		if a.VM == v.Name {
			i.Primary = &CopyInfo{Node: a.To, State: cluster.Starting.String()}
		}
	}
	return i, nil
}

// measure asks for the sizes of disks: once a VM is protected, its disks answer to
// the owner of its epoch only.
func measure(ctx context.Context, s *registry.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s.Sizes = slices.Concat(s.Sizes, make([]uint64, max(0, len(s.Disks)-len(s.Sizes))))
	for i, url := range s.Disks {
		if url == registry.EmptyDrive || isReplicated(url) || s.Sizes[i] > 0 {
			continue
		}
		var err error
		if device, is := site.Device(url.Address()); is {
			if s.Sizes[i], err = sizeOf(device); err != nil {
				return fmt.Errorf("disk %s: %w; every host must have the device under this path", url, err)
			}
			continue
		}
		if s.Sizes[i], err = sizeAt(ctx, url.Address()); err != nil {
			return fmt.Errorf("%w; or give --disk-size to create the disks that are missing", err)
		}
	}
	return nil
}

// checkNew validates a VM that an operator creates or changes. Each host finds out the rest when it
// starts a copy.
func checkNew(q CreateRequest) error {
	if err := vmspec.Check(vmspec.WithDefaults(q.Spec), vmspec.Create); err != nil {
		return err
	}
	if q.Spec.MMU != "" && q.Spec.Arch == string(image.AMD64) {
		return fmt.Errorf("--mmu %s is only for RISC-V guests, and this guest is for amd64: leave out the flag", q.Spec.MMU)
	}
	return checkClustered(q)
}

// check validates a VM that was stored, such as in a backup. Older daemons stored any value in a few
// settings. Such a VM is accepted, and its replica names the bad value when it starts.
func check(q CreateRequest) error {
	q.Spec.Engine, q.Spec.Terminal, q.Spec.Timeout, q.Spec.Target = "", "", "", 0
	return checkNew(q)
}

// checkClustered applies the rules that hold only for the VMs of a cluster.
func checkClustered(q CreateRequest) error {
	s := q.Spec
	switch {
	case !etcd.ValidName(q.Name):
		return fmt.Errorf("%q is not a valid VM name: use at most 63 letters, digits, '-', '_' and '.'", q.Name)
	case s.Image == "" && s.Kernel == "" && s.Firmware == "":
		return errors.New("nothing to boot: give an image, a kernel or firmware")
	case s.AVX512 && s.Arch != "" && s.Arch != string(image.AMD64):
		return fmt.Errorf("--avx512 is only for amd64 guests, and this guest is for %s: leave out the flag", s.Arch)
	case len(s.MoreNetworks) > 0 && s.Network == "":
		return errors.New("more_networks lists the cards after the first: give the first one as network")
	case (len(s.MoreNetworks) > 0 || s.CDROM != "") && vmspec.FreeSlots(s) < 0:
		return vmspec.TooManyDevices(-vmspec.FreeSlots(s))
	case slices.Contains(networksOf(s), "user"):
		return errors.New("--network user would not survive a failover: give a cluster's VM switch:ADDRESS, tap:NAME or none")
	}
	paths := []string{s.Kernel, s.Initrd, vmspec.Disc(s)}
	if !image.IsFirmwareKind(s.Firmware) {
		paths = append(paths, s.Firmware)
	}
	if image.IsFirmwareKind(s.Firmware) || bootsPCFirmware(s) {
		if err := vmspec.CheckPCFirmware(s); err != nil {
			return err
		}
	}
	if strings.ContainsRune(s.Image, '/') { // not a name
		paths = append(paths, s.Image)
	}
	for _, path := range paths {
		if path != "" && !filepath.IsAbs(path) {
			return fmt.Errorf("%s is a relative path: give an absolute path", path)
		}
	}
	for i, d := range s.Disks {
		if err := checkDisk(d); err != nil {
			return err
		}
		if d != registry.EmptyDrive && !isNewReplicated(d) && slices.ContainsFunc(s.Disks[:i], func(e registry.Disk) bool { return placeOf(e) == placeOf(d) }) {
			return fmt.Errorf("disk %s is given twice: give each disk once", d)
		}
	}
	return nil
}

func (n *Node) patchVM(r *http.Request) (any, error) {
	q, c, s, v, err := askedOf[VMChange](n, r)
	if err != nil {
		return nil, err
	}
	if v.Deleted {
		return nil, refuse("%s is being deleted, and can no longer be changed", v.Name)
	}
	v.Revision++
	v.Told = time.Now().Unix()
	if q.Power != nil {
		if *q.Power && !there(instanceOf(s, v).Primary) && s.Filling(v) == nil {
			if _, err := n.diskHost(s, v); err != nil {
				return nil, err
			}
		}
		if *q.Power && !v.Power {
			if err := unfit(s, v); err != nil {
				return nil, err
			}
			if err := startable(r.Context(), s, v); err != nil {
				return nil, err
			}
		}
		v.Power = *q.Power
		cause := causePowerOff
		if v.Power {
			v.Asked, cause = v.Revision, causePowerOn
		}
		n.askedFor(r, c, v.Name, registry.Event{Cause: cause, Text: fmt.Sprintf("power %v", v.Power)})
	}
	if q.FT != nil {
		v.FT = *q.FT
		n.asked(r, c, v.Name, 0, "FT %v", v.FT)
	}
	if q.Service != nil {
		v.Spec.Service = *q.Service
	}
	resized := q.CPUs != nil || q.Memory != nil
	if resized || len(q.Settings) > 0 {
		if err := n.changeSpec(r, s, &v, q); err != nil {
			return nil, err
		}
	}
	if err := c.SaveVM(r.Context(), s, v); err != nil {
		return nil, err
	}
	if resized {
		n.asked(r, c, v.Name, 0, "%d CPUs and %d MiB, from its next start on", v.Spec.CPUs, v.Spec.Memory>>20)
	}
	if len(q.Settings) > 0 {
		changes, _ := json.Marshal(q.Settings) // it was decoded from JSON
		n.asked(r, c, v.Name, 0, "change the settings %s", changes)
	}
	if q.Memory != nil {
		n.askGuest(r, s, v)
	}
	return v, nil
}

func (n *Node) deleteVM(r *http.Request) (any, error) {
	c, s, v, err := n.lookVM(r)
	if err != nil {
		return nil, err
	}
	if f := s.Filling(v); f != nil && f.Over != "" && len(f.New) > 0 {
		n.unmake(r.Context(), v, f.New, errors.New(f.Over))
		return struct{}{}, nil
	}
	var doomed []string
	switch choice := r.URL.Query().Get("disks"); choice {
	case "delete":
		doomed = allReplicated(v)
	case "", "keep":
		if err := withdrawDiscards(r.Context(), c, s, v); err != nil {
			return nil, err
		}
	default:
		return nil, refuse("disks=%s: choose keep or delete", choice)
	}
	if _, begun := s.States[v.Name]; begun {
		v.Revision++
		v.Deleted, v.Power = true, false
		n.asked(r, c, v.Name, 0, "delete")
		err = c.SaveVM(r.Context(), s, v)
	} else {
		err = c.ForgetVM(r.Context(), s, v.Name) // it never ran
	}
	if err != nil {
		return nil, err
	}
	return struct{}{}, discard(r.Context(), c, s, doomed...)
}
