// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"tandem/client"
)

// StepClock steps the wall clock of the processes that now run on a host, and returns a function that steps it back. Their monotonic
// clock is not affected. All hosts share one kernel, and a time namespace can't shift the wall clock, so this changes each process's
// own copy of the vDSO. Processes that start later, and the times of files, have the true time. A second step replaces the first.
func (l *Lab) StepClock(host string, by time.Duration) (back func()) {
	l.T.Helper()
	if runtime.GOARCH != "amd64" {
		l.T.Skip("a clock can be stepped only on an x86-64 host")
	}
	var undo []func()
	for _, pid := range l.PIDs(host) {
		if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) == "tandem-heir\n" {
			continue // it shares the memory of a copy
		}
		restore, err := stepProcess(pid, by)
		l.Must(err)
		undo = append(undo, restore)
	}
	l.expectClock(host, by)
	return func() {
		for _, restore := range undo {
			restore()
		}
		l.expectClock(host, 0)
	}
}

// expectClock checks by the header Date how far the clock of a host's daemon is ahead.
func (l *Lab) expectClock(host string, ahead time.Duration) {
	l.T.Helper()
	api := http.Client{Timeout: Patience, Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", l.Path(host, "run", client.Socket))
	}}}
	answer, err := api.Get("http://node/v1/openapi.yaml")
	l.Must(err)
	defer answer.Body.Close()
	if date, err := http.ParseTime(answer.Header.Get("Date")); err != nil || (time.Until(date)-ahead).Abs() > time.Minute {
		l.Fatalf("the daemon of %s has the date %v, which should be %v ahead: %v", host, date, ahead, err)
	}
}

// steppedClock is a clock_gettime that adds some seconds to CLOCK_REALTIME.
func steppedClock(seconds int32) []byte {
	code := []byte{
		0xb8, 228, 0, 0, 0, // mov eax, SYS_clock_gettime
		0x0f, 0x05, // syscall
		0x85, 0xff, // test edi, edi
		0x75, 0x07, // jnz to the ret
		0x48, 0x81, 0x06, // add qword [rsi], seconds
	}
	return append(binary.LittleEndian.AppendUint32(code, uint32(seconds)), 0xc3)
}

// stepProcess puts steppedClock into the unused end of a process's vDSO, and makes clock_gettime jump there.
func stepProcess(pid int, by time.Duration) (restore func(), err error) {
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	address, vdso, entry, err := findClock(pid, memory)
	code := steppedClock(int32(by.Seconds()))
	place := int64(len(vdso) - len(code))
	jump := binary.LittleEndian.AppendUint32([]byte{0xe9}, uint32(place-entry-5))
	const withSeconds = 5 // the last bytes of the code, from its operand on
	if err == nil && slices.Max(vdso[place:]) != 0 && !bytes.HasPrefix(vdso[place:], code[:len(code)-withSeconds]) {
		err = errors.New("the vDSO has no room for another clock")
	}
	if err == nil {
		_, err = memory.WriteAt(code, address+place)
	}
	if err == nil {
		_, err = memory.WriteAt(jump, address+entry)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("process %d: %w", pid, err), memory.Close())
	}
	return func() { // the process may have ended
		_, _ = memory.WriteAt(vdso[entry:][:len(jump)], address+entry)
		time.Sleep(100 * time.Millisecond) // for threads that are still in the code
		_, _ = memory.WriteAt(vdso[place:], address+place)
		_ = memory.Close()
	}, nil
}

// findClock returns the address and the bytes of a process's vDSO, and the offset of its clock_gettime.
func findClock(pid int, memory *os.File) (address int64, vdso []byte, entry int64, err error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	var end int64
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(line, "[vdso]\n") {
			_, err = fmt.Sscanf(line, "%x-%x", &address, &end)
		}
	}
	vdso = make([]byte, end-address)
	if _, unread := memory.ReadAt(vdso, address); err != nil || unread != nil {
		return 0, nil, 0, errors.Join(err, unread)
	}
	file, err := elf.NewFile(bytes.NewReader(vdso))
	if err != nil {
		return 0, nil, 0, err
	}
	symbols, err := file.DynamicSymbols()
	at := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "__vdso_clock_gettime" })
	if at < 0 {
		return 0, nil, 0, errors.Join(errors.New("the vDSO has no clock_gettime"), err)
	}
	return address, vdso, int64(symbols[at].Value), nil
}
