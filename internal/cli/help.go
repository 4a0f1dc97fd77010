// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/image"
)

// examples are those of commands that bring none along. Every command that people
// see has some: TestExamples.
var examples = map[string]string{
	"tandem":            "  tandem demo\n  tandem image build web --packages nginx-light\n  tandem run web --forward 127.0.0.1:8080:80",
	"tandem demo":       "  tandem demo\n  tandem demo --kill both --before 10s\n  tandem demo --again --format json",
	"tandem replay":     "  tandem run web --record boot.log\n  tandem replay boot.log --console",
	"tandem node":       "  tandem node\n  tandem node --memory 16G --metrics 127.0.0.1:9100 --api :7380",
	"tandem nodes":      "  tandem nodes\n  tandem nodes --format json",
	"tandem unmute":     "  tandem unmute check-failing:db:redis",
	"tandem completion": "  tandem completion bash > /etc/bash_completion.d/tandem\n  tandem completion zsh > \"${fpath[1]}/_tandem\"",
	"tandem version":    "  tandem version\n  tandem version --format json",

	"tandem cluster":       "  tandem cluster init --address 10.0.0.1 --name a\n  tandem cluster join --address 10.0.0.2 --name b",
	"tandem cluster init":  "  tandem cluster init --address 10.0.0.1 --name a",
	"tandem cluster join":  "  tandem cluster join --address 10.0.0.2 --name b\n  tandem cluster join --address 10.0.0.2 < token",
	"tandem cluster token": "  tandem cluster token",
	"tandem cluster token create": "  tandem cluster token create --role operate --name alice --expires 720h\n" +
		"  tandem cluster token create --role admin --name plant --vm 'plant-*' --image debian",
	"tandem cluster token list":   "  tandem cluster token list",
	"tandem cluster token revoke": "  tandem cluster token revoke k3vq7m2a",

	"tandem cluster certificates":        "  tandem cluster certificates",
	"tandem cluster certificates rotate": "  tandem cluster certificates rotate",
	"tandem cluster certificates revoke": "  tandem cluster certificates revoke c",

	"tandem cluster evacuate": "  tandem cluster evacuate a",
	"tandem cluster restore":  "  tandem cluster restore a",
	"tandem cluster recover":  "  tandem cluster recover --from cluster.json --key-file cluster.key --start",
	"tandem cluster backup":   "  tandem cluster backup cluster.json --key-file cluster.key\n  tandem cluster backup - --key-file cluster.key | ssh vault 'cat > cluster.json'",
	"tandem cluster leave":    "  tandem cluster leave --yes",
	"tandem cluster remove":   "  tandem cluster remove a",
	"tandem cluster confirm":  "  tandem cluster confirm",
	"tandem cluster events":   "  tandem cluster events",

	"tandem cluster rebalance": "  tandem cluster rebalance --dry-run\n  tandem cluster rebalance",
	"tandem disk accept-drive": "  tandem disk accept-drive",

	"tandem notify":        "  tandem notify add ops --mail ops@example.org --smtp mail.example.org\n  tandem notify test",
	"tandem notify list":   "  tandem notify list",
	"tandem notify remove": "  tandem notify remove ops",
	"tandem notify test":   "  tandem notify test\n  tandem notify test ops",

	"tandem create": "  tandem create db --image db --disk replicated --ft --start --network route:10.0.0.100\n" +
		"  tandem create db --image db --disk replicated,size=20G --disk replicated,size=500G --ft --network tap:db0,bridge=br0\n" +
		"  tandem create web --image web --disk " + onStore("10.0.0.5/web") + " --ft --network route:private",
	"tandem set":        "  tandem set web --memory 2G --cpus 4\n  tandem set web --memory 2G && tandem shutdown web && tandem start web\n  tandem set web --service-port 5432\n  tandem set web --host-mmu=false",
	"tandem start":      "  tandem start web\n  tandem start web --wait-port 6379\n  tandem start web --from-stale b",
	"tandem stop":       "  tandem stop web",
	"tandem top":        "  tandem top\n  tandem top --once\n  tandem top web --since 168h",
	"tandem report":     "  tandem report\n  tandem report web --month 2027-01\n  tandem report --month last --format csv",
	"tandem list":       "  tandem list\n  tandem list --format json",
	"tandem info":       "  tandem info web",
	"tandem events":     "  tandem events web",
	"tandem ft":         "  tandem ft enable web\n  tandem ft status web",
	"tandem ft enable":  "  tandem ft enable web",
	"tandem ft disable": "  tandem ft disable web",

	"tandem ft migrate-backup": "  tandem ft migrate-backup web --to c",
	"tandem ft test-failover":  "  tandem ft test-failover web --yes",
	"tandem migrate":           "  tandem migrate web --to b",
	"tandem reset":             "  tandem reset web",
	"tandem disk":              "  tandem disk resize web 0 20G",
	"tandem memory":            "  tandem memory web 256M",
	"tandem disk attach":       "  tandem disk attach web replicated,size=50G\n  tandem disk attach web " + onStore("10.0.0.5/data"),
	"tandem disk detach":       "  tandem disk detach web 1",
	"tandem disk move":         "  tandem disk move web 0 replicated\n  tandem disk move web 0 " + onStore("10.0.0.6/web") + "\n  tandem disk move web --cancel",
	"tandem disk resize":       "  tandem disk resize web 0 20G",
	"tandem snapshot":          "  tandem snapshot create web",
	"tandem snapshot create":   "  tandem snapshot create web",
	"tandem snapshot list":     "  tandem snapshot list web",
	"tandem snapshot delete":   "  tandem snapshot delete web 20261217-174512.123",
	"tandem shutdown":          "  tandem shutdown web --timeout 2m",
	"tandem console":           "  tandem console web",
	"tandem ssh":               "  tandem ssh web\n  tandem ssh ada@web df -h\n  rsync -e 'tandem ssh' notes.txt web:",
}

// onStore is an address for an example. It has TLS, because a store refuses other machines without that.
func onStore(hostAndDisk string) string {
	return "'nbds://" + hostAndDisk + "?tls-certificates=/etc/tandem/store-tls'"
}

// choices are the values that a flag may have, whichever command has it.
var choices = map[string][]string{
	"kill":    {"primary", "backup", "both", "stopped", "switch"},
	"role":    {"view", "operate", "admin"},
	"format":  {"text", "json"}, // of the demo
	"network": {"user", "none", "route:", "route:private", "switch:", "tap:"},
	"reads":   {"log", "backup"},
	"disks":   {"shared", "replicated"},
}

// groups are the commands as the help of tandem itself shows them.
var groups = []struct {
	title    string
	commands []string
}{
	{"Getting started:", []string{"demo", "manual", "doctor", "bench", "image", "run", "replay"}},
	{"See whether all is well:", []string{"status", "list", "top", "report", "info", "events", "audit", "explain", "mute", "unmute", "secret", "notify", "task"}},
	{"Create and change VMs:", []string{"create", "set", "clone", "template", "delete", "disk", "cdrom", "link", "memory"}},
	{"Start, stop, move and protect VMs:", []string{"start", "shutdown", "stop", "reset", "migrate", "ft"}},
	{"Work in a guest:", []string{"console", "ssh", "screen", "screenshot", "send-keys", "record"}},
	{"Keep and restore data:", []string{"snapshot", "archive", "rewind"}},
	{"Hosts:", []string{"cluster", "nodes", "node", "witness", "fence", "support-bundle"}},
	{"Shared storage and network:", []string{"store", "switch", "address"}},
}

// firstFlags are those that people need first, of the commands that have many.
var firstFlags = map[string][]string{
	"create": {"image", "disk", "disk-size", "network", "cpus", "memory", "ft", "start", "check", "dry-run"},
	"set":    {"cpus", "memory", "network", "check", "service-address", "yes"},
	"run":    {"disk", "network", "forward", "cpus", "memory", "record"},
}

// arrange puts the commands, and the flags of some, into their groups.
func arrange(root *cobra.Command) {
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title})
		for _, c := range root.Commands() {
			if slices.Contains(g.commands, c.Name()) {
				c.GroupID = g.title
			}
		}
	}
	for _, c := range root.Commands() {
		if first := firstFlags[c.Name()]; first != nil {
			groupFlags(c, first...)
		}
	}
}

// finish gives all commands below c their examples and completions.
func finish(c *cobra.Command) {
	if c.Example == "" {
		c.Example = examples[c.CommandPath()]
	}
	if _, argument, ok := strings.Cut(c.Use, " "); ok && c.ValidArgsFunction == nil {
		switch {
		case strings.HasPrefix(argument, "NAME") && c.Name() != "create":
			c.ValidArgsFunction = completeFrom(vmNames)
		case strings.HasPrefix(argument, "NODE"):
			c.ValidArgsFunction = completeFrom(nodeNames)
		case strings.HasPrefix(argument, "[USER@]VM"):
			c.ValidArgsFunction = completeFrom(guestNames)
		case strings.HasPrefix(argument, "[IMAGE]"):
			c.ValidArgsFunction = oneImage
		}
	}
	c.Flags().VisitAll(allowDays)
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if _, has := c.GetFlagCompletionFunc(f.Name); has {
			return
		}
		list := choices[f.Name]
		if i := slices.IndexFunc(vmspec.Settings, func(s vmspec.Setting) bool { return s.Flag == f.Name }); list == nil && i >= 0 {
			list = vmspec.Settings[i].Choices
		}
		if list != nil {
			c.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(list, cobra.ShellCompDirectiveNoFileComp))
		}
		if f.Name == "to" || f.Name == "host" {
			c.RegisterFlagCompletionFunc(f.Name, func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
				return completeFrom(nodeNames)(c, nil, word)
			})
		}
		if f.Name == "image" {
			c.RegisterFlagCompletionFunc(f.Name, imageNames)
		}
	})
	for _, sub := range c.Commands() {
		finish(sub)
	}
}

// completeFrom completes one argument from what the daemon knows, if it answers soon.
func completeFrom(names func(context.Context, *client.Client) []string) cobra.CompletionFunc {
	return func(c *cobra.Command, a []string, _ string) ([]string, cobra.ShellCompDirective) {
		f := c.Flags().Lookup("run")
		if len(a) > 0 || f == nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, stop := context.WithTimeout(context.Background(), time.Second)
		defer stop()
		return names(ctx, client.NewClient(f.Value.String())), cobra.ShellCompDirectiveNoFileComp
	}
}

func vmNames(ctx context.Context, c *client.Client) (names []string) {
	list, _ := c.VMs(ctx) // none, if nobody answers
	for _, v := range list {
		names = append(names, v.Name)
	}
	return names
}

// guestNames are what tandem ssh finds.
func guestNames(ctx context.Context, c *client.Client) []string {
	s, err := image.DefaultStore()
	if err != nil {
		return vmNames(ctx, c)
	}
	return append(vmNames(ctx, c), s.Names()...)
}

func nodeNames(ctx context.Context, c *client.Client) (names []string) {
	list, _ := c.Nodes(ctx)
	for _, n := range list {
		names = append(names, n.Name)
	}
	return names
}

// renamedFlags has the present name of each flag that a release has had under another.
var renamedFlags = map[string]string{"mend": "fix", "folder": "dir"}

// flagError says what was wrong with a flag, and which was perhaps meant.
func flagError(c *cobra.Command, err error) error {
	var bad *pflag.InvalidValueError
	var none *pflag.NotExistError
	switch {
	case errors.As(err, &bad) && errors.Is(err, bytesize.ErrSyntax):
		return usageError{fmt.Errorf("--%s %s: %w", bad.GetFlag().Name, bad.GetValue(), bytesize.ErrSyntax)}
	case errors.As(err, &bad):
		kind := kinds[bad.GetFlag().Value.Type()]
		if kind == "" {
			kind = "value for it"
		}
		err = fmt.Errorf("--%s %s: not a %s", bad.GetFlag().Name, bad.GetValue(), kind)
	case errors.As(err, &none) && c.Flags().Lookup(renamedFlags[none.GetSpecifiedName()]) != nil:
		err = fmt.Errorf("%w: use --%s instead", err, renamedFlags[none.GetSpecifiedName()])
	case errors.As(err, &none) && len(none.GetSpecifiedName()) > 1:
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				names = append(names, f.Name)
			}
		})
		if near := image.Nearest(none.GetSpecifiedName(), names); near != "" {
			err = fmt.Errorf("%w, did you mean --%s?", err, near)
		}
	}
	return usageError{fmt.Errorf("%w; see %s --help", err, c.CommandPath())}
}

func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "Write the manual pages of all commands",
		Long: "Writes a section 1 manual page for each command into DIR, which is created if necessary. The same\n" +
			"tandem binary always writes identical files.",
		Example: "  tandem man /usr/local/share/man/man1 && man tandem-run",
		Args:    args(1, 1, "a directory for the pages"),
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		},
		RunE: func(c *cobra.Command, a []string) error {
			if err := os.MkdirAll(a[0], 0o755); err != nil {
				return fmt.Errorf("directory %s: %w; choose one that you can create and write to", a[0], host.Why(err))
			}
			b := readBuild()
			date := b.Date
			h := doc.GenManHeader{Section: "1", Source: "tandem", Manual: "tandem", Date: &date}
			root := c.Root()
			root.DisableAutoGenTag = true
			if err := doc.GenManTree(root, &h, a[0]); err != nil {
				return fmt.Errorf("directory %s: %w; choose one that you can create and write to", a[0], host.Why(err))
			}
			pages, err := filepath.Glob(filepath.Join(a[0], "tandem*.1"))
			fmt.Fprintf(c.OutOrStdout(), "%d pages in %s\n", len(pages), a[0])
			return err
		},
	}
}
