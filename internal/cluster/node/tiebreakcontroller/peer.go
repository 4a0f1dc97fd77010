// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// askTime is how long the other server may take to answer.
const askTime = time.Second

// promise is the answer to a request for a promise, which has its term in the query.
type promise struct {
	Term   tiebreak.Term             `json:"@term"`
	Claims map[string]registry.Claim `json:"@claims"`
}

var errOrdering = api.Refuse("this server has given the order to switch the other off")

// Promise answers the other server's request for a promise.
func (ct *Controller) Promise(_ context.Context, query url.Values) (any, error) {
	term, err := parseTerm(query)
	if err != nil {
		return nil, err
	}
	var p tiebreak.Promise
	granted := false
	switch err := ct.step(func(s *tiebreak.Server, now tiebreak.Time) { p, granted = s.Promise(now, term) }); {
	case err != nil:
		return nil, err
	case !granted:
		return nil, errOrdering
	}
	return promise(p), nil
}

func parseTerm(query url.Values) (tiebreak.Term, error) {
	turn, badTurn := time.ParseDuration(query.Get("turn"))
	promise, badPromise := time.ParseDuration(query.Get("promise"))
	t := tiebreak.Term{Turn: tiebreak.Time(turn), Promise: tiebreak.Time(promise)}
	if badTurn != nil || badPromise != nil || !t.IsValid() {
		return t, api.Refuse("the term of a promise is not valid: give turn and promise, each as a time of at most %v", time.Duration(tiebreak.MaxTime))
	}
	return t, nil
}

// Waive answers the other server's request to be freed from its promise about a VM.
func (ct *Controller) Waive(_ context.Context, vm string) (struct{}, error) {
	granted := false
	err := ct.step(func(s *tiebreak.Server, now tiebreak.Time) { granted = s.Waive(now, vm) })
	if err == nil && !granted {
		err = errOrdering
	}
	return struct{}{}, err
}

func (ct *Controller) askWaiver(ctx context.Context, other client.Node, vm string) error {
	if other.Name == "" {
		return errNoCluster
	}
	return ct.Peers.AskPeer(ctx, other, askTime, "DELETE", "promise/"+vm, nil, nil)
}

func (ct *Controller) askPromise(ctx context.Context, other client.Node, t tiebreak.Term) tiebreak.Outcome {
	if other.Name == "" {
		return tiebreak.Outcome{Failed: true}
	}
	if ct.peer == nil || ct.peerAt != other.Join {
		ct.peer, ct.peerAt = ct.Peers.PeerClient(other, askTime), other.Join
	}
	var answer promise
	path := fmt.Sprintf("promise?turn=%dns&promise=%dns", t.Turn, t.Promise)
	if err := ct.Peers.AskBy(ctx, ct.peer, other, "POST", path, nil, &answer); err != nil {
		ct.hurry()
		return tiebreak.Outcome{Failed: true, Silent: !isSignOfLife(err)}
	}
	return tiebreak.Outcome{Promise: tiebreak.Promise(answer), Failed: answer.Term != t}
}

// isSignOfLife reports whether a request has failed in a way that needs a running kernel at the other end.
func isSignOfLife(err error) bool {
	var op *net.OpError
	fromKernel := errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
	fromTLS := errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, &op) && op.Op == "remote error"
	return fromKernel || fromTLS || errors.As(err, new(client.Failure))
}
