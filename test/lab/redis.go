// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// Swap sets a key and returns its value before.
func (r *Redis) Swap(key, value string) (string, error) {
	_ = r.C.SetDeadline(time.Now().Add(time.Minute))
	if _, err := fmt.Fprintf(r.C, "SET %s %s GET\r\n", key, value); err != nil {
		return "", err
	}
	return r.Value()
}

// Value reads a bulk string, or the lack of one.
func (r *Redis) Value() (string, error) {
	_ = r.C.SetDeadline(time.Now().Add(time.Minute)) // for each answer, because a busy host takes long for thousands
	s, err := r.In.ReadString('\n')
	s = strings.TrimSpace(s)
	if err != nil || s == "$-1" {
		return "", err
	}
	if !strings.HasPrefix(s, "$") {
		return s, fmt.Errorf("not a value")
	}
	s, err = r.In.ReadString('\n')
	return strings.TrimSpace(s), err
}

// Redis is a client on one connection, by hand so that nothing can reconnect.
type Redis struct {
	C  net.Conn
	In *bufio.Reader
}

// Database connects to the VM's database, once it answers.
func (l *Lab) Database() *Redis { l.T.Helper(); return l.DatabaseAt("127.0.0.1:6379") }

// DatabaseAt connects to a database once it answers, and first sends the commands of a login.
func (l *Lab) DatabaseAt(addr string, login ...string) *Redis {
	l.T.Helper()
	var c *Redis
	l.Until("the database", BootTime, func() bool {
		conn, err := l.Dial(addr)
		c = Greet(conn, err, login...)
		return c != nil
	})
	return c
}

// Greet takes a new connection to a database, and sends the commands of a login; nil if the database does not answer yet.
func Greet(conn net.Conn, err error, login ...string) *Redis {
	if err != nil {
		return nil
	}
	c := &Redis{conn, bufio.NewReader(conn)}
	for _, line := range login {
		_, _ = c.Ask(line) // PING shows whether it has worked
	}
	if s, err := c.Ask("PING"); err == nil && s == "+PONG" {
		return c
	}
	conn.Close()
	return nil
}

const RedisPort = 6379

// Database connects to a database on this host, once it answers.
func Database(t *testing.T, addr string) *Redis {
	t.Helper()
	var c *Redis
	Until(t, "the database", func() bool {
		c = Greet(net.DialTimeout("tcp", addr, 2*time.Second))
		return c != nil
	})
	return c
}

func (r *Redis) Ask(line string) (string, error) {
	_ = r.C.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := fmt.Fprintf(r.C, "%s\r\n", line); err != nil {
		return "", err
	}
	s, err := r.In.ReadString('\n')
	return strings.TrimSpace(s), err
}

// Durable connects to the guest's database, which then flushes each write before it answers.
func (l *Lab) Durable() *Redis {
	l.T.Helper()
	db := l.DatabaseAt(LANGuest + ":6379")
	if s, err := db.Ask("CONFIG SET appendfsync always"); err != nil || s != "+OK" {
		l.Fatalf("appendfsync: %q, %v", s, err)
	}
	return db
}
