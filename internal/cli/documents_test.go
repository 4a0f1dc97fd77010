// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/internal/cluster/condition"
)

var (
	inText    = regexp.MustCompile("`tandem ([^`]+)`")
	inWord    = regexp.MustCompile("`--([a-z][a-z0-9-]*)")
	inExample = regexp.MustCompile(`(?m)^(?:    |\w+# )(?:.*?[ /'])??tandem ((?:[^\n\\]|\\[\nrn])+)`)

	consoleBlock = regexp.MustCompile("(?ms)^```console\n.*?^```")
	promptLine   = regexp.MustCompile(`(?m)^\w+# .*\n`)
)

// others are flags of every command, of fio, and of the benchmarks.
var others = map[string]bool{"help": true, "direct": true,
	"against": true, "beside": true, "connections": true, "engines": true, "exchange": true, "only": true, "other": true,
	"protected": true, "rebuild": true, "rounds": true, "set": true, "warm-up": true}

// Documents show commands and flags that there are.
func TestDocuments(t *testing.T) {
	var paths []string
	for _, pattern := range []string{"../../*.md", "../../docs/*.md", "../../docs/*/*.md"} {
		found, _ := filepath.Glob(pattern)
		paths = append(paths, found...)
	}
	root := newRoot()
	for _, path := range paths {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		b = consoleBlock.ReplaceAllFunc(b, func(block []byte) []byte { // what the commands print is no example
			return bytes.Join(promptLine.FindAll(block, -1), nil)
		})
		for _, m := range inWord.FindAllStringSubmatch(string(b), -1) {
			if flag(root, m[1]) == nil && !others[m[1]] {
				t.Errorf("%s: no command has the flag --%s", path, m[1])
			}
		}
		for _, re := range []*regexp.Regexp{inText, inExample} {
			for _, m := range re.FindAllStringSubmatch(string(b), -1) {
				if strings.HasPrefix(m[1], "and QEMU,") { // the title of a table by make bench
					continue
				}
				if what := unknown(m[1]); what != "" {
					t.Errorf("%s: tandem %s: there is no %s", path, m[1], what)
				} else if err := parse(m[1]); re == inExample && err != nil {
					t.Errorf("%s: tandem %s: %v", path, m[1], err)
				}
			}
		}
	}
}

var (
	shellWord   = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s'"])+`)
	placeholder = regexp.MustCompile(`^\[|…|^\$common$|^\.\.\.$`)
)

// parse checks an example as the program would before running it: its flags, their values, and the number of its arguments.
func parse(line string) error {
	var words []string
	for _, w := range shellWord.FindAllString(strings.ReplaceAll(line, "\\\n", " "), -1) {
		if strings.ContainsAny(w[:1], "#|&<>") || strings.HasPrefix(w, "2>") {
			break
		}
		if placeholder.MatchString(w) {
			return nil
		}
		if strings.Contains(w, "internal/") {
			return fmt.Errorf("%s is a path in the source tree", w)
		}
		if words = append(words, strings.Trim(w, `'";`)); strings.HasSuffix(w, ";") {
			break
		}
	}
	c, rest, err := newRoot().Find(words)
	if err == nil {
		c.InitDefaultHelpFlag()
		err = c.ParseFlags(rest)
	}
	if err != nil || c.Flags().Changed("help") {
		return err
	}
	return errors.Join(c.ValidateArgs(c.Flags().Args()), c.ValidateRequiredFlags(), c.ValidateFlagGroups())
}

// visible are all commands that people see.
func visible(c *cobra.Command) (list []*cobra.Command) {
	if c.Hidden || c.Name() == "help" {
		return nil
	}
	list = append(list, c)
	for _, sub := range c.Commands() {
		list = slices.Concat(list, visible(sub))
	}
	return list
}

var (
	commandStart = regexp.MustCompile(`(?:^ +|(?:&&|[|;]| --|sudo) +)tandem `)
	// withoutTLS is the address of a store or a switch on another machine, which refuses such a client by default.
	withoutTLS = regexp.MustCompile(`nbd://(?:10|192)\.|switch:(?:10|192)\.[\d.:]+(?:\s|$)`)
)

// Every command that people see has examples, and each command line of a help page would run.
func TestExamples(t *testing.T) {
	for _, c := range visible(newRoot()) {
		if c.HasParent() && c.Parent().Name() == "completion" {
			continue // cobra's own, which say it in their description
		}
		if !commandStart.MatchString(c.Example) {
			t.Errorf("%s has no example: give it one, or add it to the table in help.go", c.CommandPath())
		}
		for line := range strings.SplitSeq(strings.ReplaceAll(c.Long+"\n"+c.Example, "\\\n", " "), "\n") {
			if err := checkExample(line); err != nil {
				t.Errorf("%s: %s: %v", c.CommandPath(), strings.TrimSpace(line), err)
			}
		}
	}
}

// checkExample parses each tandem command in an indented line of a help page. Other lines are prose.
func checkExample(line string) error {
	if !strings.HasPrefix(line, " ") {
		return nil
	}
	if withoutTLS.MatchString(line) {
		return errors.New("a store or a switch refuses other machines without TLS")
	}
	for _, at := range commandStart.FindAllStringIndex(line, -1) {
		if err := parse(line[at[1]:]); err != nil {
			return err
		}
	}
	return nil
}

// The runbooks' commands would run, too.
func TestCommandsOfRunbooks(t *testing.T) {
	for _, m := range condition.Table {
		for _, command := range m.Commands {
			line, isOurs := strings.CutPrefix(command, "tandem ")
			if !isOurs {
				continue
			}
			if what := unknown(line); what != "" {
				t.Errorf("%s: %s: there is no %s", m.Kind, command, what)
			} else if err := parse(line); err != nil {
				t.Errorf("%s: %s: %v", m.Kind, command, err)
			}
		}
	}
}

// An example that would not run is noticed.
func TestBadExamples(t *testing.T) {
	for _, line := range []string{"ft status", "ft status db --wait soon", "list db", "run ./internal/cluster/web", "migrate db --to"} {
		if parse(line) == nil {
			t.Errorf("tandem %s passes", line)
		}
	}
	for _, line := range []string{"  tandem stop db && tandem start", "  cat token | tandem cluster jion", "  tandem store list nbd://10.0.0.5"} {
		if checkExample(line) == nil {
			t.Errorf("%s passes", line)
		}
	}
}

// unknown is the command or flag of a line that tandem lacks.
func unknown(line string) string {
	line, _, _ = strings.Cut(strings.ReplaceAll(line, "\\\n", " "), " #")
	words := strings.Fields(line)
	c := newRoot()
	for len(words) > 0 && c.HasSubCommands() && !strings.HasPrefix(words[0], "-") {
		word, _, _ := strings.Cut(strings.Trim(words[0], "'"), "|")
		next := subcommand(c, word)
		if next == nil {
			if c.Args(c, words[:1]) != nil {
				return word
			}
			break
		}
		c, words = next, words[1:]
	}
	for _, w := range words {
		name, ok := strings.CutPrefix(strings.Trim(w, "[]'\";,"), "--")
		name, _, _ = strings.Cut(name, "=")
		if ok && name != "" && name != "help" && flag(c, name) == nil {
			return w
		}
	}
	return ""
}

func subcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// flag finds a flag of a command or of one below it.
func flag(c *cobra.Command, name string) *pflag.Flag {
	f := c.Flags().Lookup(name)
	if f == nil {
		f = c.InheritedFlags().Lookup(name)
	}
	for _, sub := range c.Commands() {
		if f == nil {
			f = flag(sub, name)
		}
	}
	return f
}
