// SPDX-License-Identifier: Apache-2.0

package records

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/host/control"
)

// A request to test a failover explains only the takeover that ends its epoch, and only while it stands.
func TestIsTest(t *testing.T) {
	now := time.Now()
	asked := client.Event{Time: now, Epoch: 4, Cause: CauseTestFailover}
	refused := client.Event{Time: now, Epoch: 4, Cause: CauseNotTested}
	for name, c := range map[string]struct {
		events []client.Event
		epoch  uint64
		after  time.Duration
		want   bool
	}{
		"the test":                        {[]client.Event{asked}, 5, time.Second, true},
		"with a clock that is behind":     {[]client.Event{asked}, 5, -time.Second, true},
		"a power cut soon after it":       {[]client.Event{asked}, 6, 20 * time.Second, false},
		"a crash after a refusal":         {[]client.Event{asked, refused}, 5, time.Second, false},
		"a second try":                    {[]client.Event{asked, refused, asked}, 5, time.Second, true},
		"long after a request that ended": {[]client.Event{asked}, 5, time.Hour, false},
		"a crash during a migration":      {[]client.Event{{Time: now, Epoch: 4, Cause: CauseMove}}, 5, time.Second, false},
	} {
		if got := isTest(c.events, client.Event{Time: now.Add(c.after), Epoch: c.epoch, To: control.Live}); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// The message about a test says that it was one. A failure after a test is not excused by it.
func TestNewsOfTest(t *testing.T) {
	now := time.Now()
	asked, test := client.Event{Time: now, Cause: CauseTestFailover}, client.Event{Time: now, Node: "b", To: control.Live, Planned: true}
	if item, ok := newsOf("db", test); !ok || !item.Planned || item.Summary() != "db failed over in a test" {
		t.Errorf("the news is %+v", item)
	}
	if !IsChanging([]client.Event{asked, test}, now) || IsChanging([]client.Event{asked, test, {Time: now, To: control.Live}}, now) {
		t.Error("the test must excuse the lack of a backup until a failure, and no longer")
	}
}
