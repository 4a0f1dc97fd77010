// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// sudo is how the commands of an ssh user get root's rights. The zero value runs them as that user.
type sudo struct {
	forFiles, forDocker bool
	password            string
}

// UseSudo makes the commands of an ssh user run with sudo, if that user may. A Docker that the user reaches without sudo is still reached so,
// because root's may be another one. askPassword may be nil, and returns "" to do without sudo.
func (m *Machine) UseSudo(ctx context.Context, askPassword func(ctx context.Context, prompt string) string) error {
	works := func(m *Machine, command ...string) bool { _, err := m.Output(ctx, command...); return err == nil }
	if !m.IsRemote() || !works(m, "sh", "-c", `[ "$(id -u)" != 0 ] && command -v sudo`) {
		return nil
	}
	root := *m
	root.sudo = sudo{forFiles: true, forDocker: true}
	m.sudo.forFiles = works(&root, "true")
	if !m.sudo.forFiles && askPassword != nil {
		root.sudo.password = askPassword(ctx, fmt.Sprintf("Password for sudo on %s, or Enter to do without: ", m.Name))
	}
	if root.sudo.password != "" {
		if _, err := root.Output(ctx, "true"); err != nil {
			return fmt.Errorf("%w: check the password, and that this user may use sudo", err)
		}
		m.sudo = sudo{forFiles: true, password: root.sudo.password}
	}
	m.sudo.forDocker = !works(m, "docker", "version") && works(&root, "docker", "version")
	m.isUser = true
	return ctx.Err()
}

// AsUser returns the machine without sudo, which would replace the user's variables.
func (m *Machine) AsUser() *Machine {
	user := *m
	user.sudo = sudo{}
	return &user
}

// wrap returns the command to run, and its input.
func (s sudo) wrap(command []string) ([]string, *strings.Reader) {
	switch isDocker := command[0] == "docker"; {
	case isDocker && !s.forDocker, !isDocker && !s.forFiles:
		return command, strings.NewReader("")
	case s.password == "":
		return slices.Concat([]string{"sudo", "-n", "--"}, command), strings.NewReader("")
	}
	return slices.Concat([]string{"sudo", "-S", "-p", "", "--"}, command), strings.NewReader(s.password + "\n")
}

// Typed returns a command that needs Docker or root, as the user would type it on the machine.
func (m *Machine) Typed(command ...string) string {
	if m.sudo.forDocker || m.isUser && command[0] != "docker" {
		return "sudo " + Quote(command...)
	}
	return Quote(command...)
}
