// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"os"
	"os/exec"
	"syscall"
)

const programJob = "program"

// Program is another program that parses hostile files. It keeps its user, who may be the only one that can read them.
type Program struct {
	Args []string // the first is its name
	Dir  string   // its working directory, and the only one in which it can write
	Read []string // the other files that it can read
}

// libraries are where a program finds its own parts.
var libraries = []string{"/usr", "/lib", "/lib64", "/bin", "/opt", "/nix/store", "/etc/ld.so.cache"}

// Command returns the command that runs the program in a sandbox.
func (p Program) Command(ctx context.Context) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.Args[0], p.Args[1:]...)
	if enabled.Load() && cmd.Err == nil {
		var input bytes.Buffer
		p.Args = append([]string{cmd.Path}, p.Args[1:]...)
		cmd = child(ctx, programJob)
		cmd.Stdin, cmd.Err = &input, gob.NewEncoder(&input).Encode(p) // JSON would change a path that is not UTF-8
	}
	cmd.Dir = p.Dir
	return cmd
}

func becomeProgram() error {
	var p Program
	if err := gob.NewDecoder(os.Stdin).Decode(&p); err != nil || len(p.Args) == 0 {
		return errors.New("only tandem itself starts this command")
	}
	if err := enter(Paths{Read: append(p.Read, "/dev/urandom"), Write: []string{"."}, Execute: append(libraries, p.Args[0])}); err != nil {
		return err
	}
	return syscall.Exec(p.Args[0], p.Args, nil)
}
