openapi: 3.1.0
info:
  title: tandem
  version: "1"
  description: |
    A tandem cluster, as any of its nodes tells it and takes orders for it. On the Unix socket
    /run/tandem/node.sock everybody who may open it may do everything. Over TLS (`tandem node --api`)
    a request needs the role of its operation, x-role: `view`, `operate` or `admin`, each of which includes those
    before it; `public` needs none. A role is proved by a bearer token, by the cookie that POST /v1/session sets,
    or by a certificate of the cluster's CA, which is an admin's.

    Errors are {"error": text}, for people; 401 and 403 name the missing role beside it. 400: what was asked for
    can't be, 404: there is none, 409: not now, 503: ask again. Unknown fields of a request are refused.
servers:
  - url: https://NODE:7380
    description: as given with --api
security:
  - token: []
  - cookie: []
  - certificate: []
tags:
  - {name: vms, description: Virtual machines and their copies}
  - {name: nodes, description: Hosts}
  - {name: cluster, description: The cluster as a whole}
  - {name: stream, description: What happens, as it happens}
  - {name: access, description: Who may do what}
paths:
  /v1/openapi.yaml:
    get:
      tags: [access]
      summary: This document
      x-role: public
      security: []
      responses:
        "200": {description: The document, content: {application/yaml: {schema: {type: string}}}}
  /v1/session:
    get:
      tags: [access]
      summary: Who asks, and what they may do
      x-role: view
      responses:
        "200": {description: Who asks, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [access]
      summary: Log a browser in
      description: Sets a cookie that scripts can't read and other sites can't send.
      x-role: public
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [token], properties: {token: {type: string}}}}}
      responses:
        "200": {description: Who has logged in, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [access]
      summary: Log a browser out
      description: The token itself is as good as before; DELETE /v1/tokens/{id} revokes it.
      x-role: public
      security: []
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/info:
    get:
      tags: [cluster]
      summary: The daemon that is asked
      x-role: view
      responses:
        "200": {description: The daemon, content: {application/json: {schema: {$ref: "#/components/schemas/Info"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/metrics:
    get:
      tags: [cluster]
      summary: Metrics of this host and of the copies on it, for Prometheus
      x-role: view
      responses:
        "200": {description: The metrics, content: {text/plain: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/stream:
    get:
      tags: [stream]
      summary: What happens, as it happens
      description: |
        Server-Sent Events. `info`, `node` and `vm` carry how something is now (Info, Node, VM), `gone` names what is
        no more, `event` is what happened to a VM, and `tick`, every second, carries the newest samples.
        All but ticks have an id; a reader that comes again with Last-Event-ID gets what it has missed. `reset` says
        that this can't be, and that GET /v1/info, /v1/nodes and /v1/vms tell how things are: it is the first thing
        that a new reader gets. A reader that is too slow gets a reset too, and one that takes nothing for ten
        seconds is cut off.
      x-role: view
      parameters:
        - {name: Last-Event-ID, in: header, schema: {type: string}}
      responses:
        "200":
          description: The stream
          content:
            text/event-stream:
              schema:
                oneOf:
                  - $ref: "#/components/schemas/Info"
                  - $ref: "#/components/schemas/Node"
                  - $ref: "#/components/schemas/VM"
                  - $ref: "#/components/schemas/Gone"
                  - $ref: "#/components/schemas/VMEvent"
                  - $ref: "#/components/schemas/Tick"
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/init:
    post:
      tags: [cluster]
      summary: Make this host the first of a cluster
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/InitRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/join:
    post:
      tags: [cluster]
      summary: Make this host one more of a cluster
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/JoinRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/token:
    post:
      tags: [cluster]
      summary: A token that lets hosts join, for a day
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: Withdraw all tokens that let hosts join
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/confirm:
    post:
      tags: [cluster]
      summary: Accept an etcd that was wiped, or restored from a backup
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/backup:
    get:
      tags: [cluster]
      summary: What the cluster knows of its VMs, to be kept as a file
      x-role: admin
      responses:
        "200": {description: The backup, content: {application/json: {schema: {$ref: "#/components/schemas/Backup"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/restore:
    post:
      tags: [cluster]
      summary: Make a VM, or a token of the API, of a backup again
      description: A disk that a store keeps for the VM of the old cluster is freed, unless somebody uses it.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RestoreRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/certificates:
    get:
      tags: [cluster]
      summary: Certificates of the cluster's CA and of all hosts
      x-role: view
      responses:
        "200": {description: The certificates, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Certificate"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/certificates/rotate:
    post:
      tags: [cluster]
      summary: Give the cluster a new CA, and hosts and VMs new certificates
      description: It is done when no certificate is `rotating` any more.
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tokens:
    get:
      tags: [access]
      summary: Tokens of this API, without their secrets
      x-role: admin
      responses:
        "200": {description: The tokens, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Token"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [access]
      summary: Make a token of this API
      description: Its text is in the answer and nowhere else; a hash is kept.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TokenRequest"}}}}
      responses:
        "200": {description: The token, content: {application/json: {schema: {$ref: "#/components/schemas/MadeToken"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tokens/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    delete:
      tags: [access]
      summary: Revoke a token
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/nodes:
    get:
      tags: [nodes]
      summary: All hosts
      x-role: view
      responses:
        "200": {description: The hosts, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Node"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/nodes/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    patch:
      tags: [nodes]
      summary: Change what is wanted of a host
      description: Evacuate it or let it take copies again; to vouch that it is dead needs the role admin.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NodeChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [nodes]
      summary: Take a silent host out of the cluster for good
      description: The others get a new CA.
      x-role: admin
      parameters:
        - {name: revoke, in: query, schema: {type: string, enum: ["yes"]}, description: its key was stolen; it may be heard}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms:
    get:
      tags: [vms]
      summary: All VMs
      x-role: view
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Make a VM
      description: |
        Its spec names files of the hosts, which daemons read as root; so this is for admins. A disk that another VM has is
        refused, unless both name it with the option `,writers=many`. So it is when a disk is put into a drive or moved, and
        when a VM is started.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CreateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/here/vms:
    get:
      tags: [vms]
      summary: VMs of which the host that is asked has a copy
      description: By what its daemon sees. This is answered without etcd, too; a VM's spec may be empty then.
      x-role: view
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: One VM
      x-role: view
      responses:
        "200": {description: The VM, content: {application/json: {schema: {$ref: "#/components/schemas/VM"}}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [vms]
      summary: Start or stop a VM, enable or disable FT, change its size
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VMChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: End a VM and forget it; its disks stay unless disks=delete is given
      x-role: admin
      parameters: [{name: disks, in: query, schema: {type: string, enum: [keep, delete]}, description: delete removes its replicated disks from all hosts}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/events:
    get:
      tags: [vms]
      summary: Outages of hosts, witnesses, etcd, stores, switches, bridges and disks, the oldest first
      description: The last 200 events. Each outage has one at its start and one at its end.
      x-role: view
      responses:
        "200": {description: The events, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/events:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: What happened to a VM, the oldest first
      description: The last 200, also of a VM that was deleted.
      x-role: view
      responses:
        "200": {description: The events, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/samples:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: since, in: query, description: only newer ones, schema: {type: string, format: date-time}}
    get:
      tags: [vms]
      summary: How a VM did in the last five minutes
      x-role: view
      responses:
        "200": {description: The samples, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Sample"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/history:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: since, in: query, description: "default: a day ago", schema: {type: string, format: date-time}}
      - {name: points, in: query, description: how many at most, schema: {type: integer, minimum: 1, maximum: 1500, default: 300}}
    get:
      tags: [vms]
      summary: How a VM did in the last hours, days and weeks
      description: |
        Every host keeps this of all VMs, a day by minutes and 31 days by hours, and forgets it with the VM. A minute is
        there when it is over.
      x-role: view
      responses:
        "200": {description: The history, content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/console:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: recent, in: query, description: "no: without what was printed last", schema: {type: string, enum: ["no"]}}
    get:
      tags: [vms]
      summary: Join a VM's console
      description: |
        An upgrade, to `websocket` (messages of either kind are bytes, both ways) or to `tandem-console` (bytes both
        ways). It ends when the primary does; ask again, and another copy answers. Many guests have a root's shell there;
        a token with `no_console` is refused.
      x-role: operate
      responses:
        "101": {description: The console}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/move:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Move a copy to another host
      description: Done when the VM's `move` says `done`, given up when it says `over`.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/resize:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Make a disk of a running VM larger
      description: Done when the guest was told. A disk can't become smaller.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ResizeRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/memory:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Ask a guest to run in some of its memory, and to give back the rest
      description: The guest does so as far as it can; a VM that is off is asked when it starts.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MemoryRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/attach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Put a disk into an empty drive of a VM, running or not
      description: Done when the guest was told. The VM's backup has it when it goes live.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AttachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/detach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Take a disk out of a VM, running or not
      description: Its data stay where they are. The guest must have unmounted it.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DetachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/disk-move:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: How the newest move of a disk goes
      description: Of the present primary. 404 if it has begun none, nor taken one over.
      x-role: view
      responses:
        "200": {description: The move, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMove"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Move a disk of a running VM to another place
      description: |
        Done when it has begun. The disk is copied while the guest uses it, then the VM's record has the new place.
        What was there before is lost.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Give up the move of a disk that is still copied
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/snapshots:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: The snapshots of a VM
      description: Of all hosts that answer, the oldest first; also one that is being taken, or was given up last.
      x-role: view
      responses:
        "200": {description: The snapshots, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Snapshot"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Take a snapshot of a running VM
      description: Done when it has begun; the list tells when it is whole.
      x-role: operate
      responses:
        "200": {description: Its name, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/snapshots/{snapshot}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, schema: {type: string}}
    delete:
      tags: [vms]
      summary: Delete a snapshot
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/snapshots/{snapshot}/restore:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, schema: {type: string}}
    post:
      tags: [vms]
      summary: Have a VM's disks hold what they held in a snapshot
      description: |
        Done when it has begun; the VM's `filling` tells how far it is, and is absent when it is done. What was written
        since is lost. 409 if the VM runs and `stop` does not say that it may be stopped; then it is started afterwards.
      x-role: admin
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/RestoreSnapshotRequest"}}}}
      responses:
        "200": {description: The VM's record}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/snapshots/{snapshot}/export:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, schema: {type: string}}
    get:
      tags: [vms]
      summary: Export a snapshot as one stream
      description: |
        The stream has the snapshot, the definition of its VM and the files that the VM boots. If the export fails after it
        has begun, the connection is closed before the stream ends.
      x-role: admin
      parameters:
        - {name: memory, in: query, description: "`no` leaves out the guest's memory.", schema: {type: string, enum: ["yes", "no"]}}
      responses:
        "200": {description: The stream, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/snapshots/import:
    post:
      tags: [vms]
      summary: Store an exported snapshot, and create its VM if that does not exist
      description: |
        Done when the snapshot is stored; the `filling` of a new VM tells how far its disks are. An existing VM is not changed,
        and the answer is 409 if a parameter other than `name` is given for it. 507 if the snapshot does not fit.
      x-role: admin
      parameters:
        - {name: name, in: query, description: "Of the VM; default: the name it had.", schema: {type: string}}
        - {name: disk, in: query, description: "`replicated` (the default) or the address of a disk to be made, for each disk in order.", schema: {type: array, items: {type: string}}}
        - {name: network, in: query, description: "Default: the one it had.", schema: {type: string}}
        - {name: ft, in: query, description: "Default: as it had.", schema: {type: string, enum: ["yes", "no"]}}
        - {name: start, in: query, schema: {type: string, enum: ["yes", "no"]}}
      requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses:
        "200": {description: What came of it, content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/clone:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Make a VM like this one, with disks of its own
      description: Done when it has begun; the `filling` of the new VM tells how far its disks are, and is absent when they are whole.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CloneRequest"}}}}
      responses:
        "200": {description: The new VM's record}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/schedule:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Take snapshots of a VM again and again, and delete old ones
      description: The VM's `schedule` has it.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ScheduleRequest"}}}}
      responses:
        "200": {description: The schedule, content: {application/json: {schema: {$ref: "#/components/schemas/Schedule"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Take no more snapshots by schedule
      description: Those that there are stay.
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/pin:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Make a VM boot its image, kernel, initrd and firmware as they are now, from its next start on
      x-role: admin
      requestBody: {content: {application/json: {schema: {type: object, properties: {image: {type: string, description: another image to boot}}}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/template:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Make a template of a VM that is off, or a VM of a template
      description: A template is not started; others are cloned from it.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TemplateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/start-stale:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Start a VM from a stale copy of its replicated disks
      description: Without accept_loss nothing is done, and the error (409) says what would be lost.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/StaleStartRequest"}}}}
      responses:
        "200": {description: It is being started., content: {application/json: {schema: {$ref: "#/components/schemas/StaleStart"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/disks:
    get:
      tags: [vms]
      summary: List each host's copies of replicated disks, including those that no VM uses
      x-role: view
      responses:
        "200": {description: The copies., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ReplicatedFile"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/disks/{disk}:
    parameters: [{name: disk, in: path, required: true, schema: {type: string}, description: "replicated:ID"}]
    delete:
      tags: [vms]
      summary: Delete all copies of a replicated disk that is in no drive
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/reset:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Press the reset button
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/test-failover:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Kill the primary of a protected VM, so that its backup goes on
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/shutdown:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Press the power button, which asks the guest to shut down
      description: Done when it was pressed. The guest has powered off when the VM's `status` says that it does not run. Refused if the guest has no driver for it.
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
components:
  securitySchemes:
    token: {type: http, scheme: bearer}
    cookie: {type: apiKey, in: cookie, name: __Host-tandem}
    certificate: {type: mutualTLS}
  parameters:
    name: {name: name, in: path, required: true, schema: {type: string}}
  responses:
    Done: {description: Done, content: {application/json: {schema: {type: object}}}}
    JoinToken:
      description: A token that lets hosts join
      content: {application/json: {schema: {type: object, required: [token], properties: {token: {type: string}}}}}
    Problem: {description: What is wrong, content: {application/json: {schema: {$ref: "#/components/schemas/Problem"}}}}
  schemas:
    Problem:
      type: object
      required: [error]
      properties:
        error: {type: string, description: for people}
        role: {$ref: "#/components/schemas/Role"}
    Role: {type: string, enum: [view, operate, admin]}
    Grant:
      type: object
      required: [role, by]
      properties:
        role: {$ref: "#/components/schemas/Role"}
        name: {type: string, description: of the token or the host}
        by: {type: string, enum: [socket, certificate, token]}
        expires: {type: string, format: date-time}
        no_console: {type: boolean, description: it may not join consoles}
    Token:
      type: object
      required: [id, name, role, made]
      properties:
        id: {type: string}
        name: {type: string, description: for people}
        role: {$ref: "#/components/schemas/Role"}
        made: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        no_console: {type: boolean, description: it may not join consoles}
    TokenRequest:
      type: object
      required: [role]
      properties:
        name: {type: string, description: "for people; default: the role"}
        role: {$ref: "#/components/schemas/Role"}
        expires_in_seconds: {type: integer, format: int64}
        no_console: {type: boolean, description: "an operator may not join consoles, where many guests have a root's shell"}
    MadeToken:
      type: object
      required: [id, name, role, made, token]
      properties:
        id: {type: string}
        name: {type: string}
        role: {$ref: "#/components/schemas/Role"}
        made: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        no_console: {type: boolean}
        token: {type: string, description: the token itself, told this once}
    Info:
      type: object
      required: [name, cluster, etcd_voters, etcd_voters_heard]
      properties:
        name: {type: string, description: "of the host; empty: it is in no cluster yet"}
        cluster: {type: string}
        trouble: {type: string, description: why the cluster can't be followed}
        etcd_voters: {type: integer, description: 0 for an external etcd}
        etcd_voters_heard: {type: integer}
        health: {type: array, items: {$ref: "#/components/schemas/Component"}, description: "of the nodes, stores and switches"}
    InitRequest:
      type: object
      required: [name, address]
      properties:
        name: {type: string}
        address: {type: string, description: IP address that the other hosts reach}
        port: {type: integer, default: 7370}
        domain: {type: string, description: failure domain}
        labels: {type: array, items: {type: string}}
        etcd: {type: array, items: {type: string}, description: addresses of an external etcd}
        etcd_ca: {type: string, description: PEM file on the host}
        etcd_cert: {type: string}
        etcd_key: {type: string}
    JoinRequest:
      type: object
      required: [token, name, address]
      properties:
        witness: {type: boolean, description: refuse unless the daemon is a witness}
        token: {type: string}
        name: {type: string}
        address: {type: string}
        port: {type: integer, default: 7370}
        domain: {type: string}
        labels: {type: array, items: {type: string}}
    Node:
      type: object
      required: [name, address, joined, certificate, state, cpus, memory, memory_left, primaries, backups]
      properties:
        name: {type: string}
        address: {type: string}
        join: {type: string, description: HOST:PORT where hosts join}
        domain: {type: string, description: failure domain}
        labels: {type: array, items: {type: string}}
        witness: {type: boolean, description: it runs no VMs}
        member: {type: integer, description: of the embedded etcd}
        joined: {type: string, format: date-time}
        evacuation: {type: string, enum: ["", evacuate, force]}
        cordoned: {type: boolean, description: it takes no more copies}
        dead: {type: string, description: somebody vouches that it is off}
        state: {type: string, enum: [up, down, dead, witness]}
        health: {type: string, enum: [up, degraded, down, unknown], description: also of a witness}
        cpus: {type: integer}
        memory: {type: integer, format: int64, description: bytes offered to VMs}
        memory_left: {type: integer, format: int64}
        primaries: {type: integer}
        backups: {type: integer}
        self: {type: boolean, description: it is the one that is asked}
        etcd: {type: string, enum: [voter, spare]}
        program: {type: string, description: version of its daemon}
        machine_versions: {type: array, items: {type: integer}, description: versions of machines that it can run}
        disk_size: {type: integer, format: int64, description: bytes of the file system for replicated disks}
        disk_free: {type: integer, format: int64}
        certificate:
          type: object
          description: what it shows to other hosts; digests are SHA-256
          properties:
            key: {type: string, description: digest of its public key}
            issuer: {type: string, description: digest of its CA's certificate}
            trusts: {type: string, description: digest of the CAs that etcd goes by there}
            until: {type: integer, description: Unix time}
    Certificate:
      type: object
      required: [until, state]
      properties:
        name: {type: string, description: of a host; missing for the CA}
        until: {type: string, format: date-time}
        state: {type: string, description: for people}
        rotating: {type: boolean, description: a new CA takes the place of the one before}
    NodeChange:
      type: object
      properties:
        evacuation: {type: string, enum: ["", evacuate, force]}
        cordoned: {type: boolean}
        dead: {type: boolean, description: you vouch that a silent host is off}
    Copy:
      type: object
      required: [node, state]
      properties:
        node: {type: string}
        state: {type: string, enum: [starting, running, cloning, syncing, protected, lost, dead, powered off]}
        address: {type: string}
        program: {type: string, description: "its version; an upgrade leaves copies that run as they are"}
        machine_version: {type: integer, description: "of what the guest sees, which both copies have alike"}
    VM:
      type: object
      required: [name, revision, power, asked, ft, made, spec, protected, status, epoch]
      properties:
        name: {type: string}
        revision: {type: integer, format: int64}
        power: {type: boolean, description: it should run}
        asked: {type: integer, format: int64}
        told: {type: integer, format: int64, description: Unix time of the last order to start or protect it}
        deleted: {type: boolean, description: it is being deleted}
        ft: {type: boolean, description: a backup is wanted}
        made: {type: string, format: date-time}
        move: {$ref: "#/components/schemas/Move"}
        spec: {$ref: "#/components/schemas/Spec"}
        protected: {type: boolean}
        status: {type: string, description: "protected, or not protected: why"}
        detail: {type: string}
        epoch: {type: integer, format: int64}
        primary: {$ref: "#/components/schemas/Copy"}
        backup: {$ref: "#/components/schemas/Copy"}
        next: {$ref: "#/components/schemas/Copy"}
        failures: {type: integer}
        guest_address: {type: string, format: ipv4, description: "as the guest was seen to use it; absent until it has sent something"}
        running: {$ref: "#/components/schemas/Size"}
        template: {type: boolean, description: others are cloned from it}
        filling: {$ref: "#/components/schemas/Filling"}
        schedule: {$ref: "#/components/schemas/Schedule"}
        health: {type: array, items: {$ref: "#/components/schemas/Component"}, description: what the VM depends on}
        single_points: {type: array, items: {$ref: "#/components/schemas/SinglePoint"}, description: machines whose loss would stop the VM}
        disk_copies: {type: array, items: {$ref: "#/components/schemas/DiskCopy"}, description: "of its replicated disks, by host"}
        detached: {type: array, items: {$ref: "#/components/schemas/DetachedDisk"}}
    DiskCopy:
      type: object
      description: The state of one host's copies of a VM's replicated disks.
      required: [host, state]
      properties:
        host: {type: string}
        state: {type: string, enum: [current, following, synchronizing, stale, incomplete]}
        host_down: {type: boolean}
        done: {type: integer, format: int64, description: "bytes, while synchronizing"}
        total: {type: integer, format: int64}
        written: {type: string, format: date-time, description: the last write to a copy that is not in use}
        trouble: {type: string}
    DetachedDisk:
      type: object
      description: A replicated disk that was taken out of the VM and may be attached again.
      required: [disk, size, hosts]
      properties:
        disk: {type: string}
        size: {type: integer, format: int64}
        hosts: {type: array, items: {type: string}, description: whose copies were current at that time}
    ReplicatedFile:
      type: object
      description: One host's copy of one replicated disk.
      required: [disk, vm, host, path, size, used, state]
      properties:
        disk: {type: string, description: "replicated:ID"}
        vm: {type: string, description: "that has it, or had it"}
        slot: {type: integer, description: if it is attached}
        host: {type: string}
        path: {type: string}
        size: {type: integer, format: int64, description: bytes}
        used: {type: integer, format: int64, description: bytes that the sparse file takes}
        state: {type: string, enum: [current, following, synchronizing, stale, incomplete, detached, unused, deleting]}
    StaleStartRequest:
      type: object
      required: [host]
      properties:
        host: {type: string}
        accept_loss: {type: boolean}
    StaleStart:
      type: object
      required: [loss]
      properties:
        loss: {type: string, description: "what is lost, for people"}
    Component:
      type: object
      description: Something that VMs depend on, and its state.
      required: [kind, name, state]
      properties:
        kind: {type: string, enum: [host, witness, etcd, store, switch, bridge, disk]}
        name: {type: string, description: "a node's name, HOST:PORT of a store or switch, BRIDGE on HOST, or VM/SLOT of a disk; empty for etcd"}
        machine: {type: string, description: "that runs a store or switch: a node's name, or else an address"}
        state: {type: string, enum: [up, degraded, down, unknown]}
        since: {type: string, format: date-time, description: "when it failed or recovered, if that is known"}
        detail: {type: string, description: what is wrong}
        cause: {type: string, description: kind and name of another component whose failure explains this one}
    SinglePoint:
      type: object
      required: [machine, roles]
      properties:
        machine: {type: string, description: "a node's name, an address, or a shared device"}
        roles: {type: array, items: {type: string}, description: what the machine has that the VM needs}
        temporary: {type: boolean, description: "the cluster removes it by itself, by making a second copy of the disks"}
    Filling:
      type: object
      description: How the disks of a VM get what they shall hold, of an image, another VM or a snapshot. It can't be started meanwhile.
      required: [from, node, size, done]
      properties:
        from: {type: string}
        node: {type: string, description: that does it}
        size: {type: integer, format: int64, description: bytes}
        done: {type: integer, format: int64}
        over: {type: string, description: "why it was given up: the disks are not whole"}
    Schedule:
      type: object
      description: Snapshots of a VM that are taken by themselves.
      required: [every_seconds, keep, next]
      properties:
        every_seconds: {type: integer, format: int64}
        keep: {type: integer, description: the newest so many of them}
        next: {type: string, format: date-time}
        taken: {type: array, items: {type: string}, description: "names of those that it has, the oldest first"}
        trouble: {type: string, description: of the last one}
    ScheduleRequest:
      type: object
      required: [every_seconds, keep]
      properties:
        every_seconds: {type: integer, format: int64, minimum: 60}
        keep: {type: integer, minimum: 1, maximum: 1000}
        first: {type: string, format: date-time, description: "default: now"}
    TemplateRequest:
      type: object
      required: [template]
      properties:
        template: {type: boolean}
    CloneRequest:
      type: object
      required: [name]
      properties:
        name: {type: string, description: of the new VM}
        disks: {type: array, items: {type: string}, description: "nbd:// addresses of its disks, to be made; default: in the stores of the VM's"}
        snapshot: {type: string, description: "of the VM, whose disks it gets; default: as they are now"}
        start: {type: boolean, description: when its disks are whole}
        ft: {type: boolean, description: "default: as the VM"}
    RestoreSnapshotRequest:
      type: object
      properties:
        stop: {type: boolean, description: pull the plug if it runs}
        start: {type: boolean, description: "afterwards, though it was off"}
        resume: {type: boolean, description: "start it with the snapshot's memory, so that it goes on with the programs that were running, in place of a boot"}
    Size:
      type: object
      description: Of a VM that runs and was changed since, which holds from its next start on.
      required: [cpus, memory]
      properties:
        cpus: {type: integer}
        memory: {type: integer, format: int64}
    Move:
      type: object
      required: [role, to, since]
      properties:
        role: {type: string, enum: [primary, backup]}
        to: {type: string}
        since: {type: integer, format: int64, description: Unix time}
        done: {type: boolean}
        over: {type: string, description: why it was given up}
    Spec:
      type: object
      required: [cpus, memory]
      properties:
        image: {type: string, description: "name of an image, or the path of its directory, on any one host"}
        pins:
          type: object
          readOnly: true
          description: SHA-256 of what the VM boots, in hex. Without pins each host boots what it has under the names.
          properties:
            image: {type: string, description: of the image's manifest}
            kernel: {type: string}
            initrd: {type: string}
            firmware: {type: string}
            seed: {type: string, description: of cloud-init's disk}
            disk_host: {type: string, description: the host that had the image's disk}
            disk_size: {type: integer, format: int64, description: bytes}
            disk_used: {type: integer, format: int64, description: bytes that are not holes}
        arch: {type: string, enum: ["", amd64], description: of the guest; empty for riscv64. Hosts that don't translate it are passed over}
        avx512: {type: boolean, description: "a guest for amd64 has AVX-512; hosts without it are passed over"}
        kernel: {type: string}
        initrd: {type: string}
        append: {type: string}
        firmware: {type: string}
        cpus: {type: integer}
        memory: {type: integer, format: int64, description: bytes}
        memory_target: {type: integer, format: int64, description: bytes of these that the guest is asked to run in; 0 for all}
        disks: {type: array, items: {type: string}, description: "replicated (which becomes replicated:ID), nbd:// or nbds:// addresses, block:DEVICE, or empty for a drive"}
        disk_sizes: {type: array, items: {type: integer, format: int64}}
        network: {type: string}
        service_port: {type: integer, description: "TCP port at which the guest is to answer; samples say whether it does"}
        terminal: {type: string, enum: [uart, virtio]}
        engine: {type: string, enum: [interpreter, jit]}
        timeout: {type: string, description: detection timeout}
        max_lag: {type: string, description: "greatest execution lag, 20ms to 5s"}
        host: {type: string, description: preferred for its start}
        labels: {type: array, items: {type: string}}
        groups: {type: array, items: {type: string}, description: anti-affinity}
        spread: {type: string, enum: [prefer, require]}
    Backup:
      type: object
      required: [version, made, cluster, epochs, vms, tokens]
      properties:
        version: {type: integer}
        made: {type: string, format: date-time}
        cluster: {type: string, description: which it was}
        epochs: {type: object, additionalProperties: {type: integer, format: int64}, description: by VM}
        vms: {type: array, items: {type: object}, description: what is wanted of each VM}
        tokens: {type: array, items: {type: object}, description: "of the API, with the hashes of their secrets"}
        schedules: {type: object, additionalProperties: {$ref: "#/components/schemas/Schedule"}, description: by VM}
        templates: {type: array, items: {type: string}, description: VMs that are some}
        disk_copies: {type: object, additionalProperties: {type: integer}, description: "by VM: how many hosts had its replicated disks"}
    RestoreRequest:
      type: object
      required: [cluster]
      properties:
        cluster: {type: string, description: of the backup}
        start: {type: boolean, description: if the VM was to run}
        force: {type: boolean, description: "disconnect the old cluster's VM from its disks, even if it is still running"}
        epoch: {type: integer, format: int64, description: "the VM's, of the backup's epochs"}
        vm: {type: object, description: one of the backup's vms}
        token: {type: object, description: one of its tokens}
        schedule: {$ref: "#/components/schemas/Schedule"}
        template: {type: boolean, description: the VM is one}
        disk_copies: {type: integer, description: "the VM's, of the backup's disk_copies"}
    CreateRequest:
      type: object
      required: [name, spec]
      properties:
        name: {type: string}
        ft: {type: boolean}
        start: {type: boolean}
        dry_run: {type: boolean, description: "make none; the answer is a VM, whose primary is where it would start now"}
        spec: {$ref: "#/components/schemas/Spec"}
    VMChange:
      type: object
      properties:
        power: {type: boolean}
        ft: {type: boolean}
        cpus: {type: integer, description: From the next start on.}
        memory: {type: integer, format: int64, description: "Bytes, from the next start on"}
        force: {type: boolean, description: "Accept a size that may starve the guest or leave it without a backup. Without it the answer is 409."}
        service_port: {type: integer, description: "TCP port at which the guest is to answer; 0 for none"}
    ResizeRequest:
      type: object
      required: [slot, bytes]
      properties:
        slot: {type: integer, description: Number of the disk; the first one is 0.}
        bytes: {type: integer, format: int64}
    MemoryRequest:
      type: object
      required: [bytes]
      properties:
        bytes: {type: integer, format: int64}
        force: {type: boolean, description: "Accept a size that may starve the guest. Without it the answer is 409."}
    AttachRequest:
      type: object
      required: [disk]
      properties:
        disk: {type: string, description: "replicated for a new disk, replicated:ID of a detached one, or nbd://HOST:PORT/EXPORT"}
        bytes: {type: integer, format: int64, description: size of a new replicated disk}
        slot: {type: integer, description: Number of an empty drive; the first one if it is left out.}
    DiskMoveRequest:
      type: object
      required: [slot, disk]
      properties:
        slot: {type: integer, description: The first disk is 0}
        disk: {type: string, description: "nbd://HOST:PORT/EXPORT, or replicated"}
    DiskMove:
      type: object
      required: [slot, to, copied_bytes, size_bytes]
      properties:
        phase: {type: string, description: "opening, copying, noting, both, settling or ending; none: it has ended"}
        slot: {type: integer}
        to: {type: string}
        copied_bytes: {type: integer, format: int64}
        size_bytes: {type: integer, format: int64}
        error: {type: string, description: Why the disk stays where it is}
    Snapshot:
      type: object
      required: [name, taken, bytes, host, path, state]
      properties:
        name: {type: string}
        taken: {type: string, format: date-time}
        bytes: {type: integer, format: int64, description: That it takes of its host's file system.}
        host: {type: string}
        path: {type: string, description: "There; tandem run --snapshot takes it."}
        hosts: {type: array, items: {type: string}, description: "The hosts that answer and have a whole copy; `host` is one of them."}
        state: {type: string, enum: [whole, taking, failed]}
        done_bytes: {type: integer, format: int64, description: "Progress of taking it, or else of the copy to `copying_to`. Holes are not counted."}
        total_bytes: {type: integer, format: int64, description: Absent while it is unknown.}
        copying_to: {type: string, description: The host that is making the second copy.}
        copy_error: {type: string, description: Why only one host has it.}
        temporary: {type: boolean, description: "It was taken for a clone, is not copied, and is deleted when the clone is made."}
        error: {type: string, description: Why it was given up}
    Imported:
      type: object
      required: [vm, snapshot, host]
      properties:
        vm: {type: string}
        snapshot: {type: string}
        host: {type: string, description: A host that has the snapshot.}
        existed: {type: boolean, description: "The cluster had the snapshot already, and kept its own."}
        created: {type: boolean, description: The VM was created.}
        network: {type: string, description: Of the VM that was created.}
        warnings: {type: array, items: {type: string}}
    DetachRequest:
      type: object
      required: [slot]
      properties:
        slot: {type: integer, description: Number of the disk; the first one is 0.}
    MoveRequest:
      type: object
      required: [role, to]
      properties:
        role: {type: string, enum: [primary, backup]}
        to: {type: string, description: a node}
    Event:
      type: object
      required: [time, node, kind, text]
      properties:
        time: {type: string, format: date-time}
        node: {type: string}
        kind: {type: string, description: "asked, action, outcome, process, moved, trouble, outage, recovered; of a copy: state, live, restarted, exit, operation, diverged"}
        text: {type: string}
        epoch: {type: integer, format: int64}
        subject: {type: string, description: "of an outage or a recovery: the kind and name of the component"}
    VMEvent:
      type: object
      required: [vm, time, node, kind, text]
      properties:
        vm: {type: string, description: empty for an event of the cluster}
        time: {type: string, format: date-time}
        node: {type: string}
        kind: {type: string}
        text: {type: string}
        epoch: {type: integer, format: int64}
        subject: {type: string, description: "of an outage or a recovery: the kind and name of the component"}
    Gone:
      type: object
      required: [kind, name]
      properties:
        kind: {type: string, enum: [vm, node]}
        name: {type: string}
    Tick:
      type: object
      required: [samples]
      properties:
        samples: {type: array, items: {$ref: "#/components/schemas/Sample"}}
    Sample:
      type: object
      description: How a VM's primary did for about a second.
      required: [time, vm, node, epoch, state, execution_lag_seconds, log_bytes_per_second, output_delay_seconds, outputs_per_second, cpu_share]
      properties:
        time: {type: string, format: date-time}
        vm: {type: string}
        node: {type: string}
        epoch: {type: integer, format: int64}
        state: {type: string, description: of the primary}
        execution_lag_seconds: {type: number}
        log_bytes_per_second: {type: number}
        output_delay_seconds: {type: number, description: the mean, of outputs released meanwhile}
        outputs_per_second: {type: number}
        cpu_share: {type: number, description: part of a CPU that flow control leaves to the guest}
        protected: {type: boolean, description: what ft status would say}
        guest_cpu: {type: number, description: "part of one CPU of the host that the guest used; all of its CPUs share that one"}
        guest_memory_bytes: {type: number, description: that the primary takes of its host's memory}
        guest_disk_read_bytes_per_second: {type: number}
        guest_disk_written_bytes_per_second: {type: number}
        guest_network_received_bytes_per_second: {type: number}
        guest_network_sent_bytes_per_second: {type: number}
        service_answers: {type: boolean, description: "somebody does at the VM's service_port; missing: it has none, or was not asked yet"}
    History:
      type: object
      required: [step_seconds, points]
      properties:
        step_seconds: {type: number, description: from point to point; where one is missing nobody ran}
        points: {type: array, items: {$ref: "#/components/schemas/Past"}}
    Past:
      type: object
      description: |
        How a VM did for a while: means and peaks of a Sample's figures, by their names. `service_answers` and `protected`
        are parts of the time; `slowed` is the part of its CPU that flow control took from the guest, 1 - `cpu_share`. What is not known is left out.
      required: [time, seconds, mean, most]
      properties:
        time: {type: string, format: date-time, description: when it began}
        seconds: {type: number, description: of which the figures tell}
        mean: {type: object, additionalProperties: {type: number}}
        most: {type: object, additionalProperties: {type: number}}
