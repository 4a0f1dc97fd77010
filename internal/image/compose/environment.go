// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/base/textfile"
	"tandem/internal/image/origin"
)

// environment has a project's variables: those of .env, and then those of the user's shell.
type environment struct {
	text        string // of .env, or of the files that Compose was given instead
	original    string // of .env itself
	file, shell types.Mapping
	taken       types.Mapping // those of the shell that the project uses
	usesPWD     bool
}

const (
	dotEnv    = ".env"
	oldDotEnv = ".env.moved" // has the old machine's .env in a guest that needs another
)

// loginVariables have their own values in a guest's shell, which come before those in .env.
var loginVariables = []string{"HOME", "LANG", "LOGNAME", "PATH", "SHELL", "TERM", "USER"}

func (e *environment) read(ctx context.Context, from *origin.Machine, dir string, files []string, work *effort) error {
	*e = environment{file: types.Mapping{}, shell: from.Env, taken: types.Mapping{}}
	usual := path.Join(dir, dotEnv)
	if raw, err := from.ReadFile(ctx, usual); err == nil {
		e.original = withLineEnd(raw)
	}
	if files == nil {
		files = []string{usual}
	}
	for _, file := range files {
		raw, err := from.ReadFile(ctx, from.Resolve(dir, file))
		if errors.Is(err, fs.ErrNotExist) && file == usual {
			continue
		}
		if err == nil {
			e.text, e.file = e.text+withLineEnd(raw), nil
			e.file, err = work.variables(e.text, e.lookup)
		}
		if err != nil {
			return fmt.Errorf("%s: correct the file", origin.OneLine(file+": "+err.Error()))
		}
	}
	return nil
}

func withLineEnd(raw []byte) string {
	return strings.TrimSuffix(string(textfile.Text(raw)), "\n") + "\n"
}

// isReplaced reports whether the project has a .env, and the guest gets another.
func (e *environment) isReplaced() bool { return e.original != "" && e.original != e.guestText() }

// lookup returns a variable, and notes that the guest needs it.
func (e *environment) lookup(name string) (value string, ok bool) {
	if name == "PWD" {
		e.usesPWD = true
		return guestDir, true
	}
	if value, ok = e.file[name]; ok {
		return value, true
	}
	if value, ok = e.shell[name]; ok {
		e.taken[name] = value
	}
	return value, ok
}

func (e *environment) get(name string) string { value, _ := e.lookup(name); return value }

func (e *environment) all() types.Mapping {
	return types.Mapping{"PWD": guestDir}.Merge(e.file).Merge(e.shell)
}

// set gives a variable a value in the guest.
func (e *environment) set(name, value string) {
	if e.file[name] != value {
		e.file[name], e.text = value, e.text+assignment(name, value)
	}
}

// usesLogin reports whether the project uses a variable that .env can't give it.
func (e *environment) usesLogin() bool {
	return slices.ContainsFunc(loginVariables, func(name string) bool { return e.taken[name] != "" })
}

// guestText is the guest's .env. The shell's variables come first, because the others may refer to them.
func (e *environment) guestText() (text string) {
	for _, name := range sorted(e.taken) {
		if !slices.Contains(loginVariables, name) {
			text += assignment(name, e.taken[name])
		}
	}
	return text + e.text
}

func assignment(name, value string) string {
	return name + `="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "\n", `\n`).Replace(value) + "\"\n"
}
