// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"unsafe"
)

// setUp does what FreeBSD's own init and rc would.
func setUp() (io.ReadWriter, error) {
	console, err := os.OpenFile("/dev/console", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	commands["address"] = address
	commands["no-offloads"] = noOffloads
	commands["sysctl"] = sysctl
	commands["firewall"] = firewall
	commands["poweroff"] = powerOff
	commands["test"] = func(args []string) (string, error) { return goTest(console, args) }
	button := make(chan os.Signal, 1)
	signal.Notify(button, syscall.SIGUSR2)
	go func() {
		<-button
		powerOff(nil)
	}()
	if _, err := address([]string{"lo0", "127.0.0.1/8"}); err != nil {
		return nil, err
	}
	return console, mount("fstype", "tmpfs", "fspath", "/tmp", "from", "tmpfs")
}

func failure(errno syscall.Errno) error {
	if errno == 0 {
		return nil
	}
	return errno
}

func ioctl(fd int, request uintptr, argument []byte) error {
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(unsafe.SliceData(argument))))
	return failure(errno)
}

// mount takes the names and values of its options in turn.
func mount(options ...string) error {
	var list []syscall.Iovec
	for _, o := range options {
		list = append(list, syscall.Iovec{Base: unsafe.StringData(o + "\x00"), Len: uint64(len(o) + 1)})
	}
	_, _, errno := syscall.Syscall(syscall.SYS_NMOUNT, uintptr(unsafe.Pointer(&list[0])), uintptr(len(list)), 0)
	return failure(errno)
}

func powerOff([]string) (string, error) {
	const haltAndPowerOff = 0x4008
	_, _, errno := syscall.Syscall(syscall.SYS_REBOOT, haltAndPowerOff, 0, 0)
	return "", failure(errno)
}

// address gives an interface an IPv4 address with its prefix, which brings it up.
func address(args []string) (string, error) {
	const addAddress = 0x8044692b // SIOCAIFADDR
	ip, network, err := net.ParseCIDR(args[1])
	if err != nil {
		return "", err
	}
	request := make([]byte, 68) // struct in_aliasreq
	copy(request, args[0])
	copy(request[16:], append([]byte{16, syscall.AF_INET, 0, 0}, ip.To4()...))
	copy(request[48:], append([]byte{16, syscall.AF_INET, 0, 0}, network.Mask...))
	return "", configure(addAddress, request)
}

// noOffloads turns off all offloads of an interface.
func noOffloads(args []string) (string, error) {
	const setCapabilities = 0x8020691e // SIOCSIFCAP
	request := make([]byte, 32)        // struct ifreq
	copy(request, args[0])
	return "", configure(setCapabilities, request)
}

func configure(request uintptr, argument []byte) error {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer syscall.Close(fd)
	return ioctl(fd, request, argument)
}

// sysctl sets a variable to a number or a word.
func sysctl(args []string) (string, error) {
	const byName = 570 // __sysctlbyname
	name, value := []byte(args[0]), []byte(args[1])
	if n, err := strconv.ParseUint(args[1], 10, 32); err == nil {
		value = binary.LittleEndian.AppendUint32(nil, uint32(n))
	}
	_, _, errno := syscall.Syscall6(byName, uintptr(unsafe.Pointer(&name[0])), uintptr(len(name)), 0, 0, uintptr(unsafe.Pointer(&value[0])), uintptr(len(value)))
	return "", failure(errno)
}

var outcome = regexp.MustCompile(`(?m)^--- (PASS|FAIL|SKIP): (\S+)`)

// goTest runs the short tests of a package of Go's, prints the outcome of each, and returns the exit code.
func goTest(console io.Writer, args []string) (string, error) {
	cmd := exec.Command("/tests/"+args[0]+".test", "-test.short", "-test.v", "-test.skip=TestTracebackSystem") // it panics without Go's source
	cmd.Dir, cmd.Env = "/tests/"+args[0], []string{"HOME=/tmp", "PATH=/bin"}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		return "", err
	}
	for _, m := range outcome.FindAllSubmatch(out, -1) {
		fmt.Fprintf(console, "outcome %s %s\n", m[2], m[1])
	}
	if !strings.Contains(string(out), "\nPASS\n") && !strings.Contains(string(out), "\nFAIL\n") {
		return "", fmt.Errorf("the tests broke off with %v: %q", cmd.ProcessState, out[max(len(out)-1000, 0):])
	}
	return strconv.Itoa(cmd.ProcessState.ExitCode()), nil
}
