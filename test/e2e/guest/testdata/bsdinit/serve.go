// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// serve starts an echo on port 7 and a web server on port 80. With the name of a disk, the echo first writes
// what it has received to that disk, at the same offset.
func serve(args []string) (string, error) {
	journal := func() io.Writer { return io.Discard }
	if len(args) > 0 {
		disk, err := os.OpenFile(args[0], os.O_WRONLY, 0)
		if err != nil {
			return "", err
		}
		journal = func() io.Writer { return io.NewOffsetWriter(disk, 0) }
	}
	echo, err := net.Listen("tcp", ":7")
	if err != nil {
		return "", err
	}
	web, err := net.Listen("tcp", ":80")
	if err != nil {
		return "", err
	}
	go http.Serve(web, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%x\n", sha256.Sum256([]byte(r.URL.Path)))
	}))
	go func() {
		for {
			conn, err := echo.Accept()
			if err != nil {
				return
			}
			go echoSectors(conn, io.MultiWriter(journal(), conn))
		}
	}()
	return "", nil
}

const sector = 512

func echoSectors(conn net.Conn, to io.Writer) {
	defer conn.Close()
	for b := make([]byte, sector); ; {
		if _, err := io.ReadFull(conn, b); err != nil {
			return
		}
		if _, err := to.Write(b); err != nil {
			return
		}
	}
}

// loopback returns the nanoseconds of a round trip to the echo.
func loopback([]string) (string, error) {
	const trips = 5000
	conn, err := net.Dial("tcp", "127.0.0.1:7")
	if err != nil {
		return "", err
	}
	defer conn.Close()
	b, began := make([]byte, sector), time.Now()
	for range trips {
		if _, err := conn.Write(b); err != nil {
			return "", err
		}
		if _, err := io.ReadFull(conn, b); err != nil {
			return "", err
		}
	}
	return fmt.Sprint(time.Since(began).Nanoseconds() / trips), nil
}

// verify writes to a disk and reads that back.
func verify(args []string) (string, error) {
	disk, err := os.OpenFile(args[0], os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer disk.Close()
	written, read := make([]byte, 4<<20), make([]byte, 4<<20)
	rand.Read(written)
	if _, err := disk.WriteAt(written, sector); err != nil {
		return "", err
	}
	if _, err := disk.ReadAt(read, sector); err != nil {
		return "", err
	}
	if !bytes.Equal(read, written) {
		return "", errors.New("the disk has other data")
	}
	return "", nil
}
