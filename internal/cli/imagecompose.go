// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"tandem/internal/image/compose"
	"tandem/internal/image/debian"
)

// composeFlags are the flags of image build that concern a Compose project.
type composeFlags struct {
	compose.Options
	yes bool
}

func (p *composeFlags) add(f *pflag.FlagSet) {
	f.StringVar(&p.File, "compose", "", "build a server that runs this Compose project with Docker: its file or directory, here or at ssh://USER@HOST/PATH")
	f.StringArrayVar(&p.Saved, "load", nil, "with --compose: take images from this file of docker save instead of their registries; may be repeated")
	f.BoolVar(&p.Insecure, "insecure", false, "with --compose: connect to the registries with plain HTTP")
	f.BoolVar(&p.WithData, "with-data", false, "with --compose: stop the stack where it runs, and copy its volumes, all its bind mounts and its containers' own files")
	f.StringArrayVar(&p.LeaveOut, "leave-out", nil, "with --compose: do not copy this volume or path, or with container:NAME what a container has outside them; may be repeated")
	f.BoolVar(&p.DryRun, "dry-run", false, "with --compose: only show what would be copied, and what would stay behind")
	f.BoolVar(&p.SkipCheck, "skip-check", false, "with --compose: do not let the guest's Docker check the project in a temporary VM")
	f.BoolVar(&p.yes, "yes", false, "with --with-data: stop the stack without asking")
	f.BoolVar(&p.Restart, "restart", false, "with --with-data: start the stack again on the old machine after the copy")
}

func (p *composeFlags) check(c *cobra.Command, o debian.Options) error {
	switch {
	case (p.yes || p.Restart) && !p.WithData:
		return errors.New("--yes and --restart are for a stack that is stopped for its copy: add --with-data")
	case p.File != "":
	case c.Flags().Changed("compose"):
		return errors.New("--compose is empty: give the path of a Compose file or of its directory")
	case p.Insecure || len(p.Saved) > 0:
		return errors.New("--load and --insecure are for the images of a Compose file: add --compose FILE")
	case p.WithData || p.DryRun || p.SkipCheck || len(p.LeaveOut) > 0:
		return errors.New("--with-data, --leave-out, --dry-run and --skip-check are for a Compose project: add --compose FILE")
	case o.TimeZone != "" && !o.Server:
		return errors.New("--time-zone is for a server: add --server or --compose")
	}
	return nil
}

func (p *composeFlags) options(c *cobra.Command) compose.Options {
	if in, ok := c.InOrStdin().(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		p.Confirm = func(ctx context.Context, question string) bool { return askYesOrNo(ctx, in, c.ErrOrStderr(), question) }
		if p.WithData {
			p.SudoPassword = func(ctx context.Context, prompt string) string { return askPassword(ctx, in, c.ErrOrStderr(), prompt) }
		}
	}
	if p.yes {
		p.Confirm = func(context.Context, string) bool { return true }
	}
	return p.Options
}

// askPassword returns "" after an interruption, and turns the terminal's echo on again.
func askPassword(ctx context.Context, in *os.File, out io.Writer, prompt string) string {
	fd := int(in.Fd())
	if state, err := term.GetState(fd); err == nil {
		defer func() { _ = term.Restore(fd, state) }()
	}
	fmt.Fprint(out, prompt)
	defer fmt.Fprintln(out)
	typed := make(chan []byte, 1)
	go func() { text, _ := term.ReadPassword(fd); typed <- text }()
	select {
	case <-ctx.Done():
		return ""
	case text := <-typed:
		return string(text)
	}
}

// askYesOrNo has no default, because the user may have pressed Enter during the long wait before it.
func askYesOrNo(ctx context.Context, in io.Reader, out io.Writer, question string) bool {
	for lines := bufio.NewScanner(in); ; {
		fmt.Fprint(out, question, " [yes/no] ")
		more := make(chan bool, 1)
		go func() { more <- lines.Scan() }()
		select {
		case <-ctx.Done():
			return false
		case ok := <-more:
			if answer := strings.ToLower(strings.TrimSpace(lines.Text())); !ok || answer != "" {
				return answer == "y" || answer == "yes"
			}
		}
	}
}
