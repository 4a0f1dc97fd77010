// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
)

// Protocol says how a check asks the guest.
type Protocol string

// The protocols.
const (
	TCP     Protocol = "tcp"
	HTTP    Protocol = "http"
	HTTPS   Protocol = "https"
	DNS     Protocol = "dns"
	Command Protocol = "command" // through the guest agent
)

// Values of the settings on-check-failure and on-poweroff.
const (
	Report = "report"
	Reboot = "reboot"
	Start  = "start"
)

const (
	maxChecks    = 8
	maxCheckText = 1024 // bytes
)

// PortCheck is the name of the check that --service-port makes.
const PortCheck = "service-port"

// ServiceCheck is a question to a guest, and the answer that a working service gives. It names no address, so it can only ask its own guest.
type ServiceCheck struct {
	Text     string // as the operator has written it
	Name     string
	Protocol Protocol

	Port         uint16
	Send, Expect string // what TCP sends; what the answer of TCP, HTTP or DNS must contain
	Path, Host   string // of HTTP
	Status       int    // of HTTP; 0 for any from 200 to 399
	Query        string // the name that DNS asks for
	Command      string

	Period, Timeout time.Duration
	Failures        int    // in a row, before it counts as failing
	Warns           bool   // its failure is only a warning, and resets nothing
	Secret          string // the name of the VM's secret that SecretWord stands for
}

// SecretWord stands for a check's secret in what it sends, and in its path. A command has a variable of that name.
const SecretWord = "$SECRET"

// WithSecret returns a network check with the value of its secret filled in.
func (c ServiceCheck) WithSecret(value string) ServiceCheck {
	if c.Secret != "" {
		c.Send = strings.ReplaceAll(c.Send, SecretWord, value)
		c.Path = strings.ReplaceAll(c.Path, SecretWord, strings.ReplaceAll(url.QueryEscape(value), "+", "%20"))
	}
	return c
}

// Digest identifies the check's text, so that no result outlives a change of it.
func (c ServiceCheck) Digest() string {
	sum := sha256.Sum256([]byte(string(c.Protocol) + " " + c.Text))
	return hex.EncodeToString(sum[:8])
}

// Checks returns the VM's checks, which must not be modified. It leaves out those that this release can't read.
func (s Spec) Checks() []ServiceCheck { return s.checks }

// HasCheck reports whether the operator has said what a working service answers.
func (s Spec) HasCheck() bool { return s.Service != 0 || len(s.checks) > 0 }

func parseChecks(s client.Spec) (list []ServiceCheck) {
	for _, text := range s.Checks {
		if c, err := ParseCheck(text); err == nil {
			list = append(list, c)
		}
	}
	for _, text := range s.CheckCommands {
		if c, err := ParseCheckCommand(text); err == nil {
			list = append(list, c)
		}
	}
	return list
}

// optionsOf are the options of each protocol, besides those that all have.
var optionsOf = map[Protocol][]string{
	TCP:   {"send", "expect"},
	HTTP:  {"status", "expect", "host"},
	HTTPS: {"status", "expect", "host"},
	DNS:   {"query", "expect"},
}

var defaultPorts = map[Protocol]string{HTTP: "80", HTTPS: "443", DNS: "53"}

// ParseCheck reads a value of --check: PROTOCOL[:PORT][/PATH][,OPTION=VALUE]...
func ParseCheck(text string) (ServiceCheck, error) {
	fields := splitAtCommas(text)
	target, path, hasPath := strings.Cut(strings.TrimSpace(fields[0]), "/")
	protocol, port, _ := strings.Cut(target, ":")
	c := ServiceCheck{Text: text, Protocol: Protocol(strings.ToLower(protocol))}
	if optionsOf[c.Protocol] == nil {
		return c, errors.New("begin with tcp:PORT, http, https or dns, or use --check-command")
	}
	if strings.HasSuffix(target, ":") && strings.HasPrefix(path, "/") {
		return c, fmt.Errorf("a check asks its own guest, so it takes no URL: write %s:PORT/PATH", c.Protocol)
	}
	n, err := strconv.ParseUint(cmp.Or(port, defaultPorts[c.Protocol]), 10, 16)
	if err != nil || n == 0 {
		return c, fmt.Errorf("give a port from 1 to 65535 and no address, as in %s:8080", c.Protocol)
	}
	c.Port = uint16(n)
	c.Name = fmt.Sprintf("%s-%d", c.Protocol, c.Port)

	switch isWeb := c.Protocol == HTTP || c.Protocol == HTTPS; {
	case isWeb:
		c.Path = "/" + path
		if _, err := url.ParseRequestURI(c.Path); err != nil || strings.Contains(path, " ") {
			return c, errors.New("the path is not valid in a URL: write a space as %20, and % as %25")
		}
	case hasPath:
		return c, errors.New("only http and https have a path")
	}
	if err := c.setOptions(fields[1:]); err != nil {
		return c, err
	}
	if c.Secret != "" && !strings.Contains(c.Send+c.Path, SecretWord) {
		return c, errors.New("the secret is not used: write " + SecretWord + " in send or in the path, and put the check in single quotes")
	}
	if c.Protocol == DNS && c.Query == "" {
		return c, errors.New("give the name to ask for, as in dns,query=example.org")
	}
	if _, err := netip.ParseAddr(c.Expect); c.Protocol == DNS && c.Expect != "" && err != nil {
		return c, errors.New("expect: give the IP address that the name must have")
	}
	return c, nil
}

// ParseCheckCommand reads a value of --check-command: COMMAND[,OPTION=VALUE]...
func ParseCheckCommand(text string) (ServiceCheck, error) {
	fields := splitAtCommas(text)
	c := ServiceCheck{Text: text, Name: string(Command), Protocol: Command, Command: strings.TrimSpace(fields[0])}
	if c.Command == "" || strings.ContainsRune(c.Command, 0) {
		return c, errors.New("give a command for the guest's /bin/sh, such as pg_isready")
	}
	return c, c.setOptions(fields[1:])
}

// splitAtCommas splits a text at the commas that no backslash protects.
func splitAtCommas(text string) []string {
	fields := []string{""}
	for at := 0; at < len(text); at++ {
		last := &fields[len(fields)-1]
		switch {
		case strings.HasPrefix(text[at:], `\,`):
			*last += ","
			at++
		case strings.HasPrefix(text[at:], `\\`):
			*last += `\\`
			at++
		case text[at] == ',':
			fields = append(fields, "")
		default:
			*last += text[at : at+1]
		}
	}
	return fields
}

func (c *ServiceCheck) setOptions(options []string) error {
	if len(c.Text) > maxCheckText {
		return fmt.Errorf("a check can have at most %d bytes", maxCheckText)
	}
	c.Period, c.Timeout, c.Failures = 5*time.Second, 2*time.Second, 3
	known := append(slices.Clone(optionsOf[c.Protocol]), "name", "period", "timeout", "failures", "severity", "secret")
	var seen []string
	for _, option := range options {
		name, value, _ := strings.Cut(option, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		if !slices.Contains(known, name) {
			return fmt.Errorf(`there is no option %.20q: choose from %s, and write a comma in a text as \,`, name, strings.Join(known, ", "))
		}
		if slices.Contains(seen, name) {
			return fmt.Errorf("give %s only once", name)
		}
		seen = append(seen, name)
		if err := c.setOption(name, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

var (
	checkName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,31}$`)
	hostName  = regexp.MustCompile(`^([A-Za-z0-9_-]{1,63}\.)*[A-Za-z0-9_-]{1,63}\.?$`)
)

func (c *ServiceCheck) setOption(name, text string) (err error) {
	word := strings.TrimSpace(text)
	switch name {
	case "send":
		c.Send, err = unescape(text)
	case "expect":
		c.Expect, err = unescape(text)
	case "status":
		c.Status, err = numberIn(word, 200, 599)
	case "failures":
		c.Failures, err = numberIn(word, 1, 100)
	case "period":
		c.Period, err = durationIn(word, time.Second, time.Hour)
	case "timeout":
		c.Timeout, err = durationIn(word, 100*time.Millisecond, time.Minute)
	case "host":
		c.Host, err = hostNameOf(word)
	case "query":
		c.Query, err = hostNameOf(word)
	case "name":
		c.Name, err = word, CheckName(word)
	case "secret":
		c.Secret, err = word, CheckName(word)
	case "severity":
		c.Warns = strings.EqualFold(word, "warning")
		if !c.Warns {
			err = errors.New("write severity=warning, or leave it out for a critical check")
		}
	}
	return err
}

// CheckName validates the name of a check or a secret.
func CheckName(name string) error {
	if !checkName.MatchString(name) {
		return errors.New("use 1 to 32 letters, digits, '-', '_' and '.'")
	}
	return nil
}

func hostNameOf(text string) (string, error) {
	if len(text) > 253 || !hostName.MatchString(text) {
		return "", errors.New("give a name such as www.example.org")
	}
	return text, nil
}

func numberIn(text string, least, most int) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < least || n > most {
		return 0, fmt.Errorf("choose %d to %d", least, most)
	}
	return n, nil
}

func durationIn(text string, least, most time.Duration) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < least || d > most {
		return 0, fmt.Errorf("choose %v to %v, with the unit", least, most)
	}
	return d, nil
}

// unescape replaces \r, \n, \t, \\ and \xHH.
func unescape(text string) (plain string, _ error) {
	for {
		at := strings.IndexByte(text, '\\')
		if at < 0 {
			return plain + text, nil
		}
		r, isRune, rest, err := strconv.UnquoteChar(text[at:], 0)
		if err != nil {
			return "", errors.New(`a backslash must begin \r, \n, \t, \\, \, or \xHH`)
		}
		plain += text[:at]
		if isRune {
			plain += string(r)
		} else {
			plain += string([]byte{byte(r)})
		}
		text = rest
	}
}

func checkChecks(s *client.Spec) error { return checkEach(s, s.Checks, ParseCheck) }

func checkCheckCommands(s *client.Spec) error {
	if s.GuestAgent != nil && !*s.GuestAgent {
		return fmt.Errorf("%.60q: a command needs the guest agent: leave out --guest-agent=false", s.CheckCommands[0])
	}
	return checkEach(s, s.CheckCommands, ParseCheckCommand)
}

func checkEach(s *client.Spec, texts []string, parse func(string) (ServiceCheck, error)) error {
	if len(s.Checks)+len(s.CheckCommands) > maxChecks {
		return fmt.Errorf("is given too often: a VM can have at most %d checks", maxChecks)
	}
	names := map[string]int{}
	for _, c := range parseChecks(*s) {
		names[c.Name]++
	}
	for _, text := range texts {
		c, err := parse(text)
		if err == nil && names[c.Name] > 1 {
			err = fmt.Errorf("two checks are called %s: add ,name=NAME to one of them", c.Name)
		}
		if err != nil {
			return fmt.Errorf("%.60q: %w", text, err)
		}
	}
	return nil
}

func checkServiceAddress(s *client.Spec) error {
	if ip, _ := netip.ParseAddr(s.ServiceAddress); !ip.IsGlobalUnicast() || ip.Is4In6() || ip.Zone() != "" {
		return errors.New("give the IP address that clients use, without a prefix length or a port, such as 192.0.2.50")
	}
	return nil
}

func checkOnCheckFailure(s *client.Spec) error {
	if s.OnCheckFailure == Reboot && !Parse(*s).HasCheck() {
		return errors.New("the VM has no check: give it one with --check, or choose report")
	}
	return nil
}

func checkStartTimeout(s *client.Spec) error {
	if d := parseTimers(*s).Start; d < time.Minute || d > 24*time.Hour {
		return errors.New("choose 1m to 24h")
	}
	return nil
}
