// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"fmt"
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
		{Pattern: "POST /v1/rewinds/plan", Role: client.Admin, Do: api.WithBody(planChain)},
		{Pattern: "POST /v1/rewinds", Role: client.Admin, Do: answer(client.GroupPlan{})},
		{Pattern: "GET /v1/vms/{name}/archive/jobs/{id}", Role: client.View, Do: answer(client.ArchiveJob{ID: "1", Phase: client.JobDone})},
		{Pattern: "GET /v1/vms/{name}/archive/listing", Role: client.Admin, Do: f.listing},
		{Pattern: "POST /v1/vms/{name}/archive/put-back", Role: client.Operate, Do: api.WithBody(f.putBack)},
	}
}

// planChain plans for three VMs, each of which has talked only to the next.
func planChain(_ context.Context, q client.GroupRequest) (client.GroupPlan, error) {
	return client.GroupPlan{VMs: []client.PlannedVM{{LeftBehind: [][]string{{"<b>app"}, {"db"}, nil}[len(q.VMs)-1]}}}, nil
}

func (f *fake) listing(r *http.Request) (any, error) {
	l := client.GuestListing{Time: f.began, Path: "/", Type: client.TypeDirectory}
	switch r.URL.Query().Get("path") {
	case "/":
		l.Files = []client.GuestFile{{Name: "<b>etc", Type: client.TypeDirectory, Mode: 0o755, Owner: "root", Group: "root", Modified: f.began},
			{Name: "data", Type: client.TypeDirectory, Error: "/data is on /dev/md0, which tandem cannot find or read"},
			{Name: "bin", Type: client.TypeSymlink, Mode: 0o777, Target: "usr/bin", Modified: f.began}}
	case "/<b>etc":
		l.Path, l.Warnings = "/<b>etc", []string{"disk1p1 was last mounted at /<b>etc"}
		l.Files = []client.GuestFile{{Name: "M\xfcller.txt", Type: client.TypeFile, Size: 3 << 20, Mode: 0o640, UID: 33, GID: 33, Modified: f.began}}
	default:
		return nil, api.Failf(http.StatusUnprocessableEntity, "the guest's disks have no such path")
	}
	return l, nil
}

// putBack repeats its request in a warning.
func (f *fake) putBack(_ context.Context, q client.PutBackRequest) (r client.PutBackReport, _ error) {
	r.Restore, r.Added, r.Bytes = 1, 1, 3<<20
	r.Paths = []client.PutBackPath{{Path: q.Path, Why: []string{"content", "mode"}}, {Path: "/<b>etc/ransom", Why: []string{"added"}}}
	if r.Path, r.Warnings = "/resolved", []string{"it is open for writing"}; !q.DryRun {
		r.Undo, r.Warnings = f.began, []string{fmt.Sprintf("branch %q, removes %v, undoes %v, forces %v, %s", q.Branch, q.RemoveAdded, q.Time.Equal(f.began), q.Force, q.Path)}
	}
	return r, nil
}

// putFileBack confirms what a dry run has listed, and then undoes that.
func putFileBack(b *browser) {
	b.Click("#files tbody .put-back")
	b.Shows("dialog", "/<b>etc/ransom")
	b.Click("#ask-force")
	b.Shot("archive-put-back")
	b.Click("#ask-yes")
	b.Shows("#put-back", `branch "1", removes false, undoes false, forces true`)
	b.Shot("archive-put-back-done")
	b.Click("#put-back-undo")
	b.Shows("dialog", "(content, mode)")
	b.Click("#ask-yes")
	b.Shows("#put-back", `branch "", removes true, undoes true, forces false, /resolved`)
}

// browseFiles enters a directory, finds the links of its downloads, puts a file back, and follows a link that leads nowhere.
func browseFiles(b *browser) {
	b.Click("#archive-file")
	b.Shows("#files", "tandem cannot find or read")
	b.Shot("archive-files")
	b.Click("#files tbody tr:first-child button")
	b.Shows("#files", "disk1p1 was last mounted at /<b>etc")
	b.Until(`new URL(document.querySelector('#files tbody a').href).searchParams.get('path') === '/<b>etc/M\\xfcller.txt'`)
	b.Until(`/archive.tar\?.*branch=1/.test(document.querySelector('#files-tar').href)`)
	b.Shot("archive-files-etc")
	putFileBack(b)
	b.Click("#files-up")
	b.Shows("#files", "usr/bin")
	b.Click("#files tbody tr:last-child button")
	b.Shows("#files", "have no such path")
	b.Click("#files-close")
}

// archived gives a VM an archive, picks a moment on its timeline, browses its files, and makes a second VM.
func archived(t *testing.T, b *browser) {
	f := newFake(t)
	b.Ask("Emulation.setTimezoneOverride", object{"timezoneId": "Europe/Berlin"}, nil)
	defer b.Ask("Emulation.setTimezoneOverride", object{"timezoneId": ""}, nil)
	f.visitWithFirmware(b, client.Admin, "web")
	b.Click("#archive-choose")
	b.Choose("#ask-archive", "offsite")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	f.mu.Lock()
	f.vms[0]["archive"] = client.ArchiveStatus{Name: "offsite", Saved: f.began, Traffic: client.ArchiveTraffic{Since: f.began, Puts: 7},
		Risks: []client.ArchiveRisk{{Kind: client.RiskSecondWriter, Text: "another VM with this name has written to the archive too"}}}
	f.hub.Publish("vm", f.vms[0])
	f.mu.Unlock()
	b.Shows("#archive", "would be lost with the cluster")
	b.Shows("#archive", "tandem archive confirm offsite")
	b.Shows("#archive", "another VM with this name")
	b.Shows("#archive", "7 uploads")
	b.Shows("#archive-branch", "<i>old</i>")
	b.Shows("#archive-line", "disk writes, up to")
	b.Until("!!document.querySelector('#archive-line .incident')")
	b.Eval("window.barWidth = () => [...document.querySelectorAll('#archive-line .activity')].at(-2).width.baseVal.value; window.before = barWidth()")
	b.Click("#zoom-in")
	b.Until("barWidth() > 3 * before")
	b.Shot("archive-zoomed")
	b.Click("#zoom-all")
	b.Choose("#archive-branch", "1")
	b.Shows("#archive-line", "disk writes: not recorded")
	for typed, refusal := range map[string]string{"2026-10-25T02:30:07": "occurs twice", "2026-03-29T02:30:07": "does not exist"} {
		b.Choose("#archive-time", typed)
		b.Click("#rewind-as")
		b.Shows("#toasts", refusal)
	}
	b.Eval(`{ const line = document.querySelector('#archive-line'), box = line.getBoundingClientRect();
		line.dispatchEvent(new MouseEvent('click', { clientX: box.left + box.width / 10 })); document.querySelector('#toasts').replaceChildren() }`)
	b.Shot("archive")
	browseFiles(b)
	b.Click("#rewind-as")
	b.Click("#ask-yes")
	b.Shows("#toasts", "web-before is as web was at")
	b.Click("#rewind")
	b.Shows("dialog", "it has talked to <b>app, db")
	b.Shot("archive-rewind")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	f.mu.Lock()
	f.vms[0]["power"], f.vms[0]["succession"] = false, client.Succession{Replaced: &client.Replacement{}}
	f.hub.Publish("vm", f.vms[0])
	f.mu.Unlock()
	b.Click("#do-start")
	b.Shows("dialog", "was restored elsewhere at 2026-03-01 11:00:00 .*web --start")
	b.Click("#ask-yes")
	b.Shows("#toasts", "web is being started")
	f.mu.Lock()
	defer f.mu.Unlock()
	nearest := f.began.Add(-600 * time.Minute).UTC().Format("2006-01-02T15:04:05.000Z")
	if want := []string{`PATCH /v1/vms/web {"settings":{"archive":"offsite"}}`, `POST /v1/vms/web/rewind {"time":"` + nearest + `","branch":"1","start":true,"as":"web-before"}`,
		`POST /v1/rewinds {"time":"` + nearest + `","start":true,"vms":[{"name":"web","branch":"1"},{"name":"<b>app"},{"name":"db"}],"yes":true,"boot":false}`,
		`PATCH /v1/vms/web {"power":true}`, `PATCH /v1/vms/web {"power":true,"force":true}`}; !slices.Equal(f.asked, want) {
		t.Errorf("the page asked for\n%s\ninstead of\n%s", strings.Join(f.asked, "\n"), strings.Join(want, "\n"))
	}
}
