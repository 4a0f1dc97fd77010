// SPDX-License-Identifier: Apache-2.0

package ocf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"tandem/client"
	"tandem/internal/base/child"
)

// Action is what an agent is asked for.
type Action string

// The actions.
const (
	Start    Action = "start"        // bring the address to this server
	Validate Action = "validate-all" // check what Start needs, and change nothing
	describe Action = "meta-data"    // list the parameters, as XML
)

// Call is one run of an agent.
type Call struct {
	client.AddressAgent // with its secrets
	Action              Action
	VM, Server          string
	Programs            string // the directory of the agents that root has installed
}

const (
	root = "/usr/lib/ocf"
)

// exitUnimplemented is also the answer of an agent that lacks the optional action Validate.
const exitUnimplemented = 3

// exitCodes are those of the section "Exit status codes".
var exitCodes = map[int]string{1: "generic error", 2: "invalid arguments", exitUnimplemented: "unimplemented action", 4: "insufficient privileges",
	5: "something is not installed", 6: "not configured", 7: "not running"}

// Run runs an agent. When ctx ends, so do all the agent's processes. The error has none of its secrets.
func Run(ctx context.Context, c Call) error {
	if err := Check(c.AddressAgent, c.Server); err != nil {
		return err
	}
	path, err := c.find()
	if err != nil {
		return err
	}
	if c.Action == Validate {
		if err := c.checkVersion(ctx, path); err != nil {
			return err
		}
	}
	var stderr child.Tail
	cmd := c.command(ctx, path, c.Action)
	cmd.Stderr = &stderr
	err = cmd.Run()
	switch code := cmd.ProcessState.ExitCode(); {
	case code == 0, code == exitUnimplemented && c.Action == Validate:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case code < 0:
		return fmt.Errorf("%s could not run (%w): check that root can run it by hand", c.Agent, err)
	default:
		why := client.Joined(exitCodes[code], reason(stderr, c.Secrets))
		return fmt.Errorf("%s %s has ended with status %d (%.240s): check its parameters and its credentials", c.Agent, c.Action, code, cmp.Or(why, "no reason given"))
	}
}

func (c Call) command(ctx context.Context, path string, action Action) *exec.Cmd {
	cmd := child.Command(ctx, path, string(action))
	cmd.Dir, cmd.Env = "/", c.environment()
	return cmd
}

// find returns the path of the agent.
func (c Call) find() (string, error) {
	programs, err := filepath.Abs(cmp.Or(c.Programs, DefaultPrograms)) // a bare name would be looked up in PATH
	if err != nil {
		return "", err
	}
	path, remedy := filepath.Join(programs, c.Agent), "install the program there on every server"
	if name, isStandard := strings.CutPrefix(c.Agent, standardPrefix); isStandard {
		path, remedy = filepath.Join(root, "resource.d/heartbeat", name), "install the package resource-agents on every server"
	}
	target, err := filepath.EvalSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s is missing: %s", path, remedy)
	} else if err != nil {
		return "", err
	}
	return path, cmp.Or(checkOwner(filepath.Dir(path)), checkOwner(filepath.Dir(target)), checkOwner(target))
}

// checkOwner refuses a file that anybody but root or the daemon's user can change.
func checkOwner(path string) error {
	var st syscall.Stat_t
	if err := syscall.Stat(path, &st); err != nil {
		return &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	if st.Uid != 0 && int(st.Uid) != os.Geteuid() || st.Mode&0o022 != 0 {
		return fmt.Errorf("other users can change %s, so tandem does not run the agent: use chown root and chmod go-w on it", path)
	}
	return nil
}

// environment has nothing of the daemon's own, apart from its proxy.
func (c Call) environment() []string {
	env := []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LC_ALL=C",
		"OCF_ROOT=" + root, "OCF_RA_VERSION_MAJOR=1", "OCF_RA_VERSION_MINOR=0", "OCF_RESOURCE_INSTANCE=tandem-" + c.VM,
		"OCF_RESOURCE_TYPE=" + strings.TrimPrefix(c.Agent, standardPrefix),
		fmt.Sprint("OCF_RESKEY_CRM_meta_timeout=", Timeout(c.AddressAgent).Milliseconds()),
		"TANDEM_VM=" + c.VM, "TANDEM_SERVER=" + c.Server, "TANDEM_ADDRESS=" + c.Address.String()}
	for _, name := range []string{"http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"} {
		if value, has := os.LookupEnv(name); has {
			env = append(env, name+"="+value)
		}
	}
	for name, value := range parametersOn(c.AddressAgent, c.Server) {
		env = append(env, "OCF_RESKEY_"+name+"="+value)
	}
	return env
}

// reason returns the last line that an agent has marked as the reason for its exit. Without one it returns the last line,
// but only if the agent has no secrets, because a tool's trace may show them in any encoding.
func reason(t child.Tail, secrets map[string]string) string {
	var marked, last string
	for line := range strings.Lines(string(t)) {
		if text, isMarked := strings.CutPrefix(line, "ocf-exit-reason:"); isMarked {
			marked = text
		} else if len(secrets) == 0 {
			last = cmp.Or(strings.TrimSpace(line), last)
		}
	}
	text := cmp.Or(marked, last)
	for _, secret := range slices.SortedFunc(maps.Values(secrets), func(a, b string) int { return len(b) - len(a) }) { // one may contain another
		text = strings.ReplaceAll(text, cmp.Or(strings.TrimSpace(secret), secret), "…")
	}
	return strings.TrimSpace(strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, ""), unicode.IsControl), " "))
}
