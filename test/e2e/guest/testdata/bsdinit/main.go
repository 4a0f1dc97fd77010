// SPDX-License-Identifier: Apache-2.0

// Bsdinit is the only program of the guest in the FreeBSD trial, where it runs as /sbin/init. It takes one command on each
// line of the console, and answers with a line that begins with "done" or "failed". On Linux it is an ordinary program that
// only serves and measures, so that the two systems can be compared.
package main

import (
	"bufio"
	"fmt"
	"log"
	"strings"
	"time"
)

// commands take the other words of their line.
var commands = map[string]func(args []string) (string, error){
	"date":     func([]string) (string, error) { return fmt.Sprint(time.Now().UnixMilli()), nil },
	"spin":     spin,
	"serve":    serve,
	"loopback": loopback,
	"verify":   verify,
}

func main() {
	console, err := setUp()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Fprintln(console, "init is ready")
	for lines := bufio.NewScanner(console); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if len(words) == 0 || commands[words[0]] == nil {
			continue
		}
		if answer, err := commands[words[0]](words[1:]); err != nil {
			fmt.Fprintln(console, "failed:", err)
		} else {
			fmt.Fprintln(console, "done:", answer)
		}
	}
}

// spin keeps a vCPU busy for ever.
func spin([]string) (string, error) {
	go func() {
		for {
			time.Now()
		}
	}()
	return "", nil
}
