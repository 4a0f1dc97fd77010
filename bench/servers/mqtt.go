// SPDX-License-Identifier: Apache-2.0

package servers

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

// Debian has no load generator for MQTT, so this is one, for MQTT 3.1.1. Each client
// subscribes to a topic of its own. A request is one message to that topic at QoS 1:
//
//	client ── PUBLISH ──────────► broker
//	       ◄─ PUBACK, PUBLISH ───          in either order; the request ends here
//	       ── PUBACK ───────────►          sent together with the next PUBLISH

// The first bytes of packets (MQTT 3.1.1, §2.2).
const (
	mqttConnect   = 0x10
	mqttConnAck   = 0x20
	mqttPublish   = 0x32 // at QoS 1
	mqttPubAck    = 0x40
	mqttSubscribe = 0x82
	mqttSubAck    = 0x90
)

const mqttPayloadSize = 64

func runMQTT(ctx context.Context, addr string, connections int, length time.Duration) (result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the connections
	clients := make([]*mqttClient, connections)
	for i := range clients {
		var err error
		if clients[i], err = dialMQTT(ctx, addr, fmt.Sprint("bench", i)); err != nil {
			return result{}, fmt.Errorf("MQTT: %w", err)
		}
	}
	latencies, errs := make([][]time.Duration, connections), make([]error, connections)
	var wg sync.WaitGroup
	start := time.Now()
	for i, c := range clients {
		wg.Go(func() { latencies[i], errs[i] = c.publishUntil(start.Add(length)) })
	}
	wg.Wait()
	elapsed := time.Since(start)
	if err := cmp.Or(context.Cause(ctx), cmp.Or(errs...)); err != nil {
		return result{}, fmt.Errorf("MQTT: %w", err)
	}
	all := slices.Concat(latencies...)
	r := result{requests: len(all), rate: float64(len(all)) / elapsed.Seconds()}
	r.median, r.p99 = percentiles(all)
	return r, nil
}

// mqttConn reads and writes packets. What is queued is sent by the next flush.
type mqttConn struct {
	conn   net.Conn
	in     *bufio.Reader
	queued []byte
}

func (c *mqttConn) queue(kind byte, parts ...[]byte) {
	body := slices.Concat(parts...)
	c.queued = append(binary.AppendUvarint(append(c.queued, kind), uint64(len(body))), body...)
}

func (c *mqttConn) flush() error {
	_, err := c.conn.Write(c.queued)
	c.queued = c.queued[:0]
	return err
}

func (c *mqttConn) read() (kind byte, body []byte, err error) {
	const largest = 1024
	if kind, err = c.in.ReadByte(); err != nil {
		return 0, nil, err
	}
	size, err := binary.ReadUvarint(c.in)
	if err != nil {
		return 0, nil, err
	}
	if size > largest {
		return 0, nil, fmt.Errorf("unexpected packet of %d bytes", size)
	}
	body = make([]byte, size)
	_, err = io.ReadFull(c.in, body)
	return kind, body, err
}

func mqttString(s string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...)
}

type mqttClient struct {
	mqttConn
	topic []byte // encoded
}

// dialMQTT connects and subscribes. The name is the client's ID and its topic. The connection ends with ctx.
func dialMQTT(ctx context.Context, addr, name string) (*mqttClient, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	c := &mqttClient{mqttConn{conn: conn, in: bufio.NewReader(conn)}, mqttString(name)}
	const version, cleanSession, qos = 4, 0x02, 1
	noKeepAlive, id := []byte{0, 0}, []byte{0, 1}
	c.queue(mqttConnect, mqttString("MQTT"), []byte{version, cleanSession}, noKeepAlive, mqttString(name))
	if err := c.expect(mqttConnAck, []byte{0, 0}); err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	c.queue(mqttSubscribe, id, c.topic, []byte{qos})
	if err := c.expect(mqttSubAck, append(id, qos)); err != nil {
		return nil, fmt.Errorf("subscribe: %w", err)
	}
	return c, nil
}

// expect sends what is queued and checks the answer.
func (c *mqttClient) expect(wantKind byte, wantBody []byte) error {
	if err := c.flush(); err != nil {
		return err
	}
	kind, body, err := c.read()
	if err == nil && (kind != wantKind || !bytes.Equal(body, wantBody)) {
		return fmt.Errorf("the broker refused with packet %#x [% x]", kind, body)
	}
	return err
}

// publishUntil makes at least one request, and returns the latency of each.
func (c *mqttClient) publishUntil(end time.Time) (latencies []time.Duration, err error) {
	payload := make([]byte, mqttPayloadSize)
	for n, start := uint64(0), time.Now(); n == 0 || start.Before(end); n++ {
		binary.BigEndian.PutUint64(payload, n)
		id := binary.BigEndian.AppendUint16(nil, uint16(n%0xffff+1)) // 0 is not a valid ID
		if err := c.publish(id, payload); err != nil {
			return nil, err
		}
		now := time.Now()
		latencies, start = append(latencies, now.Sub(start)), now
	}
	return latencies, nil
}

// publish sends a message, and waits until the broker has acknowledged and delivered it.
func (c *mqttClient) publish(id, payload []byte) error {
	c.queue(mqttPublish, c.topic, id, payload)
	if err := c.flush(); err != nil {
		return err
	}
	for acknowledged, delivered := false, false; !acknowledged || !delivered; {
		kind, body, err := c.read()
		if err != nil {
			return err
		}
		rest, ours := bytes.CutPrefix(body, c.topic)
		switch {
		case kind == mqttPubAck && bytes.Equal(body, id):
			acknowledged = true
		case kind == mqttPublish && ours && len(rest) >= 2 && bytes.Equal(rest[2:], payload):
			delivered = true
			c.queue(mqttPubAck, rest[:2])
		default:
			return errors.New("the broker's answer does not match the message that was published")
		}
	}
	return nil
}
