// SPDX-License-Identifier: Apache-2.0

package web

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
)

func (f *fake) archiveRoutes() []api.Route {
	answer := func(v any) func(*http.Request) (any, error) {
		return func(r *http.Request) (any, error) {
			if r.Method != http.MethodGet {
				_, _ = f.note(r) // it refuses only to create a VM
			}
			return v, nil
		}
	}
	ago := func(minutes time.Duration) time.Time { return f.began.Add(-minutes * time.Minute) }
	return []api.Route{
		{Pattern: "GET /v1/archives", Role: client.View, Do: answer([]client.Archive{{Name: "offsite"}})},
		{Pattern: "GET /v1/vms/{name}/archive", Role: client.View, Do: answer(client.Timeline{Stretches: []client.Stretch{
			{From: ago(600), Until: ago(600), Branch: "1"}, {From: ago(400), Until: ago(100), Branch: "1"}, {From: ago(120), Until: ago(0), Branch: "2"}},
			Branches: []client.Branch{{ID: "1", Hosts: []string{"<i>old</i>"}, Created: ago(700)}, {ID: "2", Own: true}}, Objects: 21000, Bytes: 3 << 30})},
		{Pattern: "POST /v1/vms/{name}/rewind", Role: client.Admin, Do: answer(client.ArchiveJob{ID: "1", VM: "web-before", Phase: client.JobReading})},
		{Pattern: "GET /v1/vms/{name}/archive/jobs/{id}", Role: client.View, Do: answer(client.ArchiveJob{ID: "1", Phase: client.JobDone})},
		{Pattern: "GET /v1/vms/{name}/archive/file", Role: client.Admin, Serve: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(client.DirectoryHeader, "yes")
			_, _ = io.WriteString(w, "<b>etc</b>/\nnote\n")
		}},
	}
}

// archived gives a VM an archive, picks a moment on its timeline, lists a directory, and makes a second VM.
func archived(t *testing.T, b *browser) {
	f := newFake(t)
	b.ask("Emulation.setTimezoneOverride", object{"timezoneId": "Europe/Berlin"}, nil)
	defer b.ask("Emulation.setTimezoneOverride", object{"timezoneId": ""}, nil)
	f.visitWithFirmware(b, client.Admin, "web")
	b.click("#archive-choose")
	b.choose("#ask-archive", "offsite")
	b.click("#ask-yes")
	b.until("!document.querySelector('dialog')")
	f.mu.Lock()
	f.vms[0]["archive"] = client.ArchiveStatus{Name: "offsite", Saved: f.began, Traffic: client.ArchiveTraffic{Since: f.began, Puts: 7},
		Risks: []client.ArchiveRisk{{Kind: client.RiskSecondWriter, Text: "another VM with this name has written to the archive too"}}}
	f.hub.Publish("vm", f.vms[0])
	f.mu.Unlock()
	b.shows("#archive", "would be lost with the cluster")
	b.shows("#archive", "tandem archive confirm offsite")
	b.shows("#archive", "another VM with this name")
	b.shows("#archive", "7 uploads")
	b.shows("#archive-branch", "<i>old</i>")
	b.shows("#archive-line", "disk writes, up to")
	b.until("!!document.querySelector('#archive-line .incident')")
	b.eval("window.barWidth = () => [...document.querySelectorAll('#archive-line .activity')].at(-2).width.baseVal.value; window.before = barWidth()")
	b.click("#zoom-in")
	b.until("barWidth() > 3 * before")
	b.shot("archive-zoomed")
	b.click("#zoom-all")
	b.choose("#archive-branch", "1")
	b.shows("#archive-line", "disk writes: not recorded")
	for typed, refusal := range map[string]string{"2026-10-25T02:30:07": "occurs twice", "2026-03-29T02:30:07": "does not exist"} {
		b.choose("#archive-time", typed)
		b.click("#rewind-as")
		b.shows("#toasts", refusal)
	}
	b.eval(`{ const line = document.querySelector('#archive-line'), box = line.getBoundingClientRect();
		line.dispatchEvent(new MouseEvent('click', { clientX: box.left + box.width / 10 })); document.querySelector('#toasts').replaceChildren() }`)
	b.shot("archive")
	b.click("#archive-file")
	b.click("#ask-yes")
	b.shows("#ask-listing", "<b>etc</b>/")
	b.click("#ask-no")
	b.until("!document.querySelector('dialog')")
	b.click("#rewind-as")
	b.click("#ask-yes")
	b.shows("#toasts", "web-before is as web was at")
	f.mu.Lock()
	defer f.mu.Unlock()
	nearest := f.began.Add(-600 * time.Minute).UTC().Format("2006-01-02T15:04:05.000Z")
	if want := []string{`PATCH /v1/vms/web {"settings":{"archive":"offsite"}}`, `POST /v1/vms/web/rewind {"time":"` + nearest + `","branch":"1","start":true,"as":"web-before"}`}; !slices.Equal(f.asked, want) {
		t.Errorf("the page asked for\n%s\ninstead of\n%s", strings.Join(f.asked, "\n"), strings.Join(want, "\n"))
	}
}
