// SPDX-License-Identifier: Apache-2.0

package ocf

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"tandem/client"
)

type values = map[string]string

var address = netip.MustParseAddr("192.0.2.50")

// A request can choose neither a program, nor a variable of the environment, nor words for a shell.
func TestCheck(t *testing.T) {
	const aws, route = "ocf:heartbeat:awsvip", "ocf:heartbeat:aws-vpc-move-ip"
	for _, c := range []struct {
		agent client.AddressAgent
		want  string
	}{
		{client.AddressAgent{Agent: aws, Parameters: values{"profile": "ha"}}, "<nil>"},
		{client.AddressAgent{Agent: "mine", Parameters: values{"any": "2001:db8::1"}, Secrets: values{"password": "a $b 'c'"}}, "<nil>"},
		{client.AddressAgent{Agent: aws, Parameters: values{"auth_type": "role", "region": "eu-west-1"}}, "<nil>"},
		{client.AddressAgent{Agent: route, Parameters: values{"routing_table": "r", "auth_type": "role", "region": "eu-west-1"}}, "<nil>"},
		{client.AddressAgent{Agent: aws, ServerParameters: map[string]values{"b": {"auth_type": "role"}}}, "region on b"},
		{client.AddressAgent{Agent: aws, Parameters: values{"auth_type": "iam"}}, "key or role"},
		{client.AddressAgent{Agent: aws, Parameters: values{"curl_sleep": "soon"}}, "whole number"},
		{client.AddressAgent{Agent: "awsvip", Parameters: values{"auth_type": "iam", "any": "x"}}, "<nil>"},
		{client.AddressAgent{Agent: "ocf:heartbeat:anything"}, "not allowed"},
		{client.AddressAgent{Agent: "../../../bin/sh"}, "not the name"},
		{client.AddressAgent{Agent: "/bin/sh"}, "not the name"},
		{client.AddressAgent{Agent: ".."}, "not the name"},
		{client.AddressAgent{Agent: aws, Parameters: values{"awscli": "/bin/sh"}}, "not allowed"},
		{client.AddressAgent{Agent: aws, ServerParameters: map[string]values{"c": {"awscli": "/bin/sh"}}}, "not allowed"},
		{client.AddressAgent{Agent: aws, Secrets: values{"awscli": "/bin/sh"}}, "no secrets"},
		{client.AddressAgent{Agent: aws, Parameters: values{"secondary_private_ip": "192.0.2.1"}}, "leave it out"},
		{client.AddressAgent{Agent: route, Parameters: values{"routing_table": "a;b"}}, "one word"},
		{client.AddressAgent{Agent: route, Parameters: values{"routing_table": "--debug"}}, "one word"},
		{client.AddressAgent{Agent: route, Parameters: values{"routing_table": "a\n"}}, "one word"},
		{client.AddressAgent{Agent: route, ServerParameters: map[string]values{"a": {"routing_table": "r"}}}, "routing_table on b"},
		{client.AddressAgent{Agent: "mine", Parameters: values{"x=y": "z"}}, "name of a parameter"},
		{client.AddressAgent{Agent: "mine", Parameters: values{"trace_ra": "1"}}, "reserved"},
		{client.AddressAgent{Agent: "mine", Secrets: values{"password": "a\x00b"}}, "one line"},
		{client.AddressAgent{Agent: "mine", Timeout: -1}, "timeout"},
	} {
		c.agent.Address = address
		if got := fmt.Sprint(Check(c.agent, "a", "b")); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s, want %s", c.agent, got, c.want)
		}
	}
}

func install(t *testing.T, script string) Call {
	c := Call{AddressAgent: client.AddressAgent{Agent: "mine", Address: address}, Action: Start, VM: "db", Server: "b", Programs: t.TempDir()}
	if err := errors.Join(os.Chmod(c.Programs, 0o700), os.WriteFile(filepath.Join(c.Programs, c.Agent), []byte("#!/bin/sh\n"+script), 0o700)); err != nil {
		t.Fatal(err)
	}
	return c
}

// An agent gets its server's parameters in the environment, and nothing of the daemon's.
func TestEnvironment(t *testing.T) {
	t.Setenv("OF_THE_DAEMON", "leaked")
	c := install(t, `test "$* $TANDEM_ADDRESS $OCF_RESKEY_target $OCF_RESKEY_zone $OCF_RESKEY_password $OCF_ROOT$OF_THE_DAEMON" = 'start 192.0.2.50 two z $(x) /usr/lib/ocf'`)
	c.Parameters, c.Secrets = values{"target": "none", "zone": "z"}, values{"password": "$(x)"}
	c.ServerParameters = map[string]values{"a": {"target": "one"}, "b": {"target": "two"}}
	if err := Run(t.Context(), c); err != nil {
		t.Error(err)
	}
}

// An error gives the agent's reason, without a secret in any encoding.
func TestOutcomes(t *testing.T) {
	for _, c := range []struct {
		script  string
		action  Action
		secrets values
		want    string
	}{
		{"exit 3", Validate, nil, "<nil>"},
		{"exit 3", Start, nil, "status 3 (unimplemented action)"},
		{"echo no route >&2; exit 7", Start, nil, "(not running; no route)"},
		{"echo ocf-exit-reason:bad $OCF_RESKEY_key >&2; echo more >&2; exit 4", Validate, values{"key": "hunter2"}, "(insufficient privileges; bad …)"},
		{"echo $OCF_RESKEY_key | base64 >&2; exit 1", Start, values{"key": "hunter2"}, "(generic error)"},
	} {
		call := install(t, c.script)
		call.Action, call.Secrets = c.action, c.secrets
		if got := fmt.Sprint(Run(t.Context(), call)); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", c.script, got, c.want)
		}
	}
}

// A program is run only if no other user can change it.
func TestInstallation(t *testing.T) {
	for want, spoil := range map[string]func(program string) error{
		"is missing":    os.Remove,
		"mine, so":      func(program string) error { return os.Chmod(program, 0o722) },
		"other users":   func(program string) error { return os.Chmod(filepath.Dir(program), 0o777) },
		"could not run": func(program string) error { return os.Chmod(program, 0o600) },
	} {
		c := install(t, "")
		if err := spoil(filepath.Join(c.Programs, c.Agent)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(Run(t.Context(), c)); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// The end of a call also ends the agent's children, which would otherwise still reach the provider.
func TestCancel(t *testing.T) {
	c, pipe := install(t, `sleep 3600 >"$OCF_RESKEY_pipe" & wait`), filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	c.Parameters = values{"pipe": pipe}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error)
	go func() { ended <- Run(ctx, c) }()
	child, err := os.Open(pipe) // this waits for the child
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	cancel()
	_, _ = io.Copy(io.Discard, child) // and this for its end
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// An agent that is too old for a parameter fails its rehearsal, although it would ignore that parameter.
func TestOldAgent(t *testing.T) {
	for listed, want := range map[string]string{"auth_type": "<nil>", "profile": "would ignore auth_type:"} {
		c := install(t, `echo '<?xml version="1.0"?><!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
			<resource-agent><parameters><parameter name="region"/><parameter name="`+listed+`"/></parameters></resource-agent>'`)
		mock := filepath.Join(c.Programs, c.Agent)
		c.Agent, c.Parameters = "ocf:heartbeat:awsvip", values{"auth_type": "role", "region": "eu-west-1"}
		if got := fmt.Sprint(c.checkVersion(t.Context(), mock)); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
