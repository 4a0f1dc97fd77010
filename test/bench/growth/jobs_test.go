// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package growth

// job says how much more there is to do at ten times the size.
type job float64

const (
	flat   job = 1
	linear job = 10
)

// command is one command to measure. The scripts before and after it are not timed, and leave the site as it was.
type command struct {
	name, arguments string
	job             job
	before, after   string
}

const (
	create       = "tandem create new" + createFlags
	remove       = "tandem delete new --delete-disks --yes"
	noteNewest   = `tandem snapshot list db | awk 'END { print $1 }' >snapshot`
	newest       = " $(cat snapshot) --yes"
	newToken     = `tandem cluster token create --role view | sed -n 's/.*tandem-api\.\([^.]*\)\..*/\1/p' | head -1 >token`
	attach       = "tandem disk attach db replicated,size=1M"
	noteDetached = "until tandem disk list | grep detached | grep -om1 'replicated:[0-9a-f]*' >disk; do sleep 0.1; done"
	detach       = "tandem disk detach db 1 --yes && " + noteDetached
	deleteDisk   = "tandem disk delete $(cat disk) --yes"
	addArchive   = "mkdir -p second && tandem archive add second $DIR/second >/dev/null"
	shutDown     = "tandem cluster shutdown " + briefly
	briefly      = "--timeout 1s || true" // the guest ignores its power button
	noteMoment   = "tandem archive history old | awk 'NR == 2 { print $4, $5, $6 }' >moment"
	fromArchive  = " --archive $DIR/archive --key-file key"
	pull         = "oci:container pulled"
	target       = "ops --webhook http://127.0.0.1:9/"
)

var commands = []command{
	{name: "version", job: flat},
	{name: "explain", job: flat},
	{name: "status", arguments: "|| true", job: linear},
	{name: "list", job: linear},
	{name: "nodes", job: linear},
	{name: "top", arguments: "--once", job: linear},
	{name: "report", job: linear},
	{name: "audit", job: linear},
	{name: "info", arguments: "busy", job: flat},
	{name: "ft status", arguments: "busy || true", job: flat},
	{name: "events", arguments: "db", job: linear},
	{name: "task list", job: linear},
	{name: "support-bundle", arguments: "-o - >/dev/null", job: linear},

	{name: "create", arguments: "new" + createFlags, job: flat, after: remove},
	{name: "delete", arguments: "new --delete-disks --yes", job: flat, before: create},
	{name: "clone", arguments: "db new", job: flat, after: remove},
	{name: "set", arguments: "vm0 --start-order 1", job: flat},
	{name: "template", arguments: "vm0", job: flat, after: "tandem template vm0 --undo"},
	{name: "start", arguments: "db", job: flat, after: "tandem stop db --yes"},
	{name: "stop", arguments: "db --yes", job: flat, before: "tandem start db"},
	{name: "reset", arguments: "busy --yes", job: flat},
	{name: "ft enable", arguments: "vm0 --no-wait", job: flat, after: "tandem ft disable vm0 --no-wait"},
	{name: "ft disable", arguments: "vm0 --no-wait", job: flat, before: "tandem ft enable vm0 --no-wait"},
	{name: "mute", arguments: "vm0 --for 1h --reason work", job: flat, after: "tandem unmute vm0"},
	{name: "unmute", arguments: "vm0", job: flat, before: "tandem mute vm0 --for 1h --reason work"},
	{name: "secret set", arguments: "vm0 password <key", job: flat},
	{name: "secret list", arguments: "vm0", job: flat},
	{name: "secret delete", arguments: "vm0 password", job: flat, before: "tandem secret set vm0 password <key"},
	{name: "task wait", arguments: "$(cat task)", job: flat, before: "tandem task list | awk 'END { print $1 }' >task"},
	{name: "doctor", arguments: "--offline || true", job: linear},

	{name: "disk list", job: linear},
	{name: "disk attach", arguments: "db replicated,size=1M", job: flat, after: detach + " && " + deleteDisk},
	{name: "disk detach", arguments: "db 1 --yes", job: flat, before: attach, after: noteDetached + " && " + deleteDisk},
	{name: "disk delete", arguments: "$(cat disk) --yes", job: flat, before: attach + " && " + detach},
	{name: "disk resize", arguments: "new 0 2M", job: flat, before: create, after: remove},
	{name: "disk verify", arguments: "busy", job: flat},

	{name: "snapshot list", arguments: "db", job: linear},
	{name: "snapshot create", arguments: "db", job: flat, after: noteNewest + " && tandem snapshot delete db" + newest},
	{name: "snapshot delete", arguments: "db" + newest, job: flat, before: "tandem snapshot create db && " + noteNewest},
	{name: "snapshot restore", arguments: "db" + newest, job: flat, before: noteNewest},
	{name: "snapshot export", arguments: "db latest >/dev/null", job: flat},
	{name: "snapshot import", arguments: "exported --name new", job: flat, before: noteNewest + " && tandem snapshot export db latest >exported",
		after: "tandem snapshot delete new" + newest + " && " + remove},
	{name: "snapshot schedule", arguments: "db --every 24h --keep 7", job: flat, after: "tandem snapshot schedule db --off"},

	{name: "archive list", arguments: "nas", job: flat},
	{name: "archive history", arguments: "old", job: linear},
	{name: "archive verify", arguments: "old", job: linear},
	{name: "archive export", arguments: "old --out out" + fromArchive, job: linear, after: "rm -r out"},
	{name: "archive add", arguments: "nas $DIR/archive", job: flat},
	{name: "archive confirm", arguments: "nas --key-file key", job: flat},
	{name: "archive remove", arguments: "second --yes", job: flat, before: addArchive, after: "rm -r second"},
	{name: "archive ls", arguments: "old /d0 --at latest", job: linear},
	{name: "archive fetch", arguments: "old /d0 --at latest --out out", job: linear, after: "rm -r out"},
	{name: "archive diff", arguments: `old --from "$(cat moment)" /`, job: linear, before: noteMoment},
	{name: "archive versions", arguments: "old /d0/f0", job: linear},
	{name: "archive restore", arguments: "$DIR/archive old --key-file key --as new", job: linear, after: remove},
	{name: "rewind", arguments: "old --to latest --as new", job: linear, after: remove},
	{name: "archive prune", arguments: "$DIR/archive --key-file key --keep 7d --daily 30d --dry-run", job: linear},

	{name: "image pull", arguments: pull, job: linear, after: "tandem image delete pulled --yes"},
	{name: "image delete", arguments: "pulled --yes", job: linear, before: "tandem image pull " + pull},
	{name: "image list", job: linear},
	{name: "image prune", arguments: "--dry-run", job: linear},
	{name: "image pin", arguments: "vm0", job: flat},

	{name: "cluster backup", arguments: "- >/dev/null", job: linear},
	{name: "cluster recover", arguments: "--from backup.json", job: linear, before: "tandem cluster backup - >backup.json"},
	{name: "cluster rebalance", job: linear},
	{name: "cluster shutdown", arguments: briefly, job: linear, after: "tandem cluster start"},
	{name: "cluster start", job: linear, before: shutDown},
	{name: "cluster evacuate", arguments: "a --force --no-wait", job: linear, after: "tandem cluster restore a"},
	{name: "cluster restore", arguments: "a", job: linear, before: "tandem cluster evacuate a --force --no-wait"},
	{name: "cluster set", arguments: "--tie-breaker", job: flat},
	{name: "cluster events", job: linear},
	{name: "cluster certificates", job: linear},
	{name: "cluster token list", job: flat},
	{name: "cluster token create", arguments: "--role view", job: flat},
	{name: "cluster token revoke", arguments: "$(cat token)", job: flat, before: newToken},
	{name: "notify add", arguments: target, job: flat, after: "tandem notify remove ops"},
	{name: "notify remove", arguments: "ops", job: flat, before: "tandem notify add " + target},
	{name: "notify list", job: flat},
	{name: "fence list", job: flat},
	{name: "address list", job: flat},
}

// linearRoutes answer with a list of something that grows. All other routes should be flat.
var linearRoutes = []string{"/v1/vms", "/v1/here/vms", "/v1/nodes", "/v1/report", "/v1/metrics", "/v1/audit", "/v1/events", "/v1/tasks", "/v1/disks",
	"/v1/images", "/v1/certificates", "/v1/cluster/backup", "/v1/cluster/rebalancing", "/v1/nodes/{name}/evacuation-gaps", "/v1/nodes/{name}/only-copies",
	"/v1/incidents", "/v1/vms/{name}/events", "/v1/vms/{name}/snapshots", "/v1/vms/{name}/archive"}

// endlessRoutes answer only when something happens.
var endlessRoutes = []string{"/v1/stream", "/v1/vms/{name}/wait", "/v1/vms/{name}/console", "/v1/vms/{name}/screen", "/v1/vms/{name}/recording"}
