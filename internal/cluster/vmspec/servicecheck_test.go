// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// A check is read as people write it.
func TestParseCheck(t *testing.T) {
	for text, want := range map[string]ServiceCheck{
		`tcp:6379,send=PING\r\n,expect=+PONG`:    {Name: "tcp-6379", Protocol: TCP, Port: 6379, Send: "PING\r\n", Expect: "+PONG"},
		`TCP:25, Expect=a\,b\\,name=mail`:        {Name: "mail", Protocol: TCP, Port: 25, Expect: `a,b\`},
		`tcp:9,send=\x00\xffü"`:                  {Name: "tcp-9", Protocol: TCP, Port: 9, Send: "\x00\xffü\""},
		` http `:                                 {Name: "http-80", Protocol: HTTP, Port: 80, Path: "/"},
		`https:8443/a/b?c=d,status=204,host=x.y`: {Name: "https-8443", Protocol: HTTPS, Port: 8443, Path: "/a/b?c=d", Status: 204, Host: "x.y"},
		`dns,query=example.org,expect=192.0.2.1`: {Name: "dns-53", Protocol: DNS, Port: 53, Query: "example.org", Expect: "192.0.2.1"},
	} {
		want.Text, want.Period, want.Timeout, want.Failures = text, 5*time.Second, 2*time.Second, 3
		if got, err := ParseCheck(text); err != nil || got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	c, err := ParseCheckCommand(`cut -d\, -f1 /x | grep -q '\.',period=1m,timeout=10s,failures=1`)
	if err != nil || c.Command != `cut -d, -f1 /x | grep -q '\.'` || c.Period != time.Minute || c.Timeout != 10*time.Second || c.Failures != 1 {
		t.Errorf("%+v, %v", c, err)
	}
}

// A wrong setting gets one line with the remedy, and no check can name a machine.
func TestWrongChecks(t *testing.T) {
	checks := func(list ...string) client.Spec { return client.Spec{Checks: list} }
	for remedy, spec := range map[string]client.Spec{
		"begin with tcp:PORT":          checks("ping"),
		"takes no URL":                 checks("http://192.0.2.1/"),
		"no address":                   checks("tcp:192.0.2.1:80"),
		"give a port from 1":           checks("tcp:65536"),
		"only http and https":          checks("tcp:80/x"),
		"write a space as %20":         checks("http/a b"),
		`write a comma in a text`:      checks("tcp:1,send=a,b"),
		"a backslash must begin":       checks(`tcp:1,send=\q`),
		"host: give a name":            checks(`http,host=a\r\nX: y`),
		"give the name to ask for":     checks("dns"),
		"give the IP address that the": checks("dns,query=a,expect=b"),
		"with the unit":                checks("http,period=5"),
		"give period only once":        checks("http,period=5s,period=6s"),
		"add ,name=NAME":               checks("http/a", "http/b"),
		"at most 8 checks":             checks(slices.Repeat([]string{"http"}, 9)...),
		"at most 1024 bytes":           checks("tcp:1,send=" + strings.Repeat("x", 2000)),
		"give a command":               {CheckCommands: []string{" ,period=5s"}},
		"needs the guest agent":        {CheckCommands: []string{"true"}, GuestAgent: new(false)},
		"without a prefix length":      {ServiceAddress: "192.0.2.1/24"},
		"such as 192.0.2.50":           {ServiceAddress: "127.0.0.1"},
		"the VM has no check":          {OnCheckFailure: Reboot},
	} {
		spec.CPUs, spec.Memory = 1, 1<<28
		if err := Check(WithDefaults(spec), Create); err == nil || !strings.Contains(err.Error(), remedy) || strings.Contains(err.Error(), "\n") {
			t.Errorf("want %q: %v", remedy, err)
		}
	}
}
