# SPDX-License-Identifier: Apache-2.0
# This is what the OpenAPI document has besides the table of routes. make reference joins the two in openapi.yaml.
head:
  openapi: 3.1.0
  info:
    title: tandem
    version: "1"
    description: |
      The HTTP API of a tandem cluster. Every node serves it for the whole cluster. Anyone who can open the Unix socket
      /run/tandem/node.sock has full access. Over TLS (`tandem node --api`), a request needs the role that the
      operation's x-role names: `view`, `operate` or `admin`. Each role includes those before it, and `public` operations
      need none. Authenticate with a bearer token, with the cookie that POST /v1/session sets, or with a client
      certificate from the cluster's CA, which grants `admin`. A token with `vms` sees and changes only those VMs; anything else
      gets 403 with the code out-of-scope.

      An error is {"error": text}, with a human-readable text; 401 and 403 also name the missing role. 400 means that the
      request is invalid, 404 that the object does not exist, 409 that the request conflicts with the current state, and
      503 that you should retry. A request with unknown fields is refused.

      The answer to a request that begins long work has the ID of its task in the header Tandem-Task. The request may
      have that header too, to choose the ID: 8 to 36 lower-case letters, digits and '-'.
  servers:
    - url: https://NODE:7380
      description: the address given with --api
  security:
    - token: []
    - cookie: []
    - certificate: []
  tags:
    - {name: vms, description: Virtual machines and their copies}
    - {name: archives, description: "The history of VMs, outside the cluster"}
    - {name: tasks, description: Long work}
    - {name: nodes, description: Hosts}
    - {name: cluster, description: The cluster as a whole}
    - {name: stream, description: Live updates}
    - {name: access, description: "Sessions, tokens and roles"}
# An operation has the tag of the longest entry that its path begins with.
tags:
  /v1/: cluster
  /v1/vms/{name}/address-agent: cluster
  /v1/openapi.yaml: access
  /v1/session: access
  /v1/tokens: access
  /v1/stream: stream
  /v1/here: nodes
  /v1/nodes: nodes
  /v1/cluster/rebalancing: nodes
  /v1/images: nodes
  /v1/vms: vms
  /v1/here/vms: vms
  /v1/events: vms
  /v1/incidents: vms
  /v1/deleted-vms: vms
  /v1/report: vms
  /v1/snapshots: vms
  /v1/disks: vms
  /v1/tasks: tasks
  /v1/archives: archives
  /v1/vms/{name}/archive: archives
  /v1/vms/{name}/rewind: archives
# A route needs an entry only for what its row does not say. An entry is part of an OpenAPI operation, and its "answer" describes
# the body of the status 200. The parameters of the path, force and Idempotency-Key are added to its parameters.
details:
  GET /v1/openapi.yaml:
    responses: {'200': {description: The document, content: {application/yaml: {schema: {type: string}}}}}
  GET /v1/session:
    responses: {'200': {description: The caller, content: {application/json: {schema: {$ref: '#/components/schemas/Grant'}}}}}
  POST /v1/session:
    description: Sets a cookie that scripts can't read and other sites can't send.
    requestBody: {required: true, content: {application/json: {schema: {type: object, required: [token], properties: {token: {type: string}}}}}}
    responses: {'200': {description: The caller who has logged in, content: {application/json: {schema: {$ref: '#/components/schemas/Grant'}}}}}
  DELETE /v1/session:
    description: The token stays valid; DELETE /v1/tokens/{id} revokes it.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/info:
    answer: The daemon
  GET /v1/metrics:
    responses: {'200': {description: The metrics, content: {text/plain: {schema: {type: string}}}}}
  GET /v1/stream:
    description: |
      Server-Sent Events. `info`, `node` and `vm` carry an object's current state (Info, Node, VM), `gone` names a
      deleted object, `event` carries a VM's event, and `tick` carries the newest samples every second.
      All messages except ticks have an id, and a reader that reconnects with Last-Event-ID gets those that it missed.
      If they are no longer available, the reader gets `reset` and must reload GET /v1/info, /v1/nodes and /v1/vms.
      New readers and readers that fall behind also get `reset`. A reader that reads nothing for ten seconds is
      disconnected.
    parameters:
      - {name: Last-Event-ID, in: header, schema: {type: string}}
    responses:
      "200":
        description: The stream
        content:
          text/event-stream:
            schema:
              oneOf:
                - {$ref: '#/components/schemas/Info'}
                - {$ref: '#/components/schemas/Node'}
                - {$ref: '#/components/schemas/VM'}
                - {$ref: '#/components/schemas/Gone'}
                - {$ref: '#/components/schemas/VMEvent'}
                - {$ref: '#/components/schemas/Tick'}
  POST /v1/cluster/init:
    responses: {'200': {$ref: '#/components/responses/JoinToken'}}
  POST /v1/cluster/token:
    responses: {'200': {$ref: '#/components/responses/JoinToken'}}
  GET /v1/cluster/options:
    answer: The settings
  PATCH /v1/cluster/options:
    requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/ClusterOptions'}}}}
    answer: The new settings
  GET /v1/fence-devices:
    responses:
      "200":
        description: The devices
        content:
          application/json:
            schema:
              type: array
              items:
                type: object
                properties:
                  host: {type: string}
                  agent: {type: string}
                  options: {type: object, additionalProperties: {type: string}}
                  tested: {type: string, format: date-time}
                  seconds: {type: number, description: how long it took in its test to confirm that the server is off}
                  trouble: {type: string, description: why it would not be used now}
  PUT /v1/fence-devices/{name}:
    parameters:
      - {name: name, in: path, required: true, description: the server that the device switches, schema: {type: string}}
    requestBody:
      required: true
      content:
        application/json:
          schema:
            type: object
            properties: {agent: {type: string, description: such as fence_ipmilan}, options: {type: object, additionalProperties: {type: string}}}
  DELETE /v1/fence-devices/{name}:
    parameters:
      - {name: name, in: path, required: true, description: the server that the device switches, schema: {type: string}}
  POST /v1/fence-devices/{name}/test:
    answer: The task
  GET /v1/addresses:
    responses:
      "200":
        description: The addresses
        content:
          application/json:
            schema:
              type: array
              items:
                type: object
                properties:
                  address: {type: string}
                  agent: {type: string, description: empty if the address has none}
                  parameters: {type: object, additionalProperties: {type: string}}
                  server_parameters: {type: object, additionalProperties: {type: object, additionalProperties: {type: string}}}
                  secrets: {type: object, description: their values are empty, additionalProperties: {type: string}}
                  timeout_seconds: {type: integer}
                  vm: {type: string}
                  primary: {type: string, description: the server}
                  arrival: {type: string, description: 'here, moving, elsewhere, awaited or unproven; missing unless the primary''s server reports on it'}
                  trouble: {type: string, description: what is wrong with the agent}
  DELETE /v1/vms/{name}/address-agent:
    parameters:
      - {name: address, in: query, description: needed if the VM has more than one agent, schema: {type: string}}
  POST /v1/vms/{name}/address-agent/test:
    responses:
      "200":
        description: The outcome for each address and server
        content:
          application/json:
            schema:
              type: array
              items:
                type: object
                properties: {address: {type: string}, server: {type: string}, trouble: {type: string, description: missing if the agent has passed}}
  POST /v1/cluster/dead:
    answer: What was done, or would be
  POST /v1/cluster/succeed:
    requestBody:
      required: true
      content:
        application/json:
          schema:
            type: object
            properties:
              origins: {type: array, items: {type: object}, description: the backup's `origins` field}
              force: {type: boolean, description: 'even if a server of the old cluster answers, and would stop its VMs'}
    responses:
      "200":
        description: The servers of the old cluster that have not joined this one
        content:
          application/json:
            schema:
              type: object
              properties:
                rejoin: {type: array, items: {type: string}, description: 'they know this host, and join by themselves'}
                strangers: {type: array, items: {type: string}, description: they don't}
  POST /v1/cluster/continue:
    requestBody:
      required: true
      content:
        application/json:
          schema:
            type: object
            properties:
              "off": {type: array, items: {type: string}, description: names of the machines that are off}
              accept_risk: {type: boolean, description: without it the request is refused with a description of the risk}
    responses:
      "200":
        description: Without quorum and unconfirmed, this server is now etcd's only voter
        content:
          application/json:
            schema:
              type: object
              properties:
                quorum: {type: boolean, description: etcd needs no help and nothing was done}
                unconfirmed: {type: array, items: {type: string}, description: silent machines that must be confirmed within ten minutes}
                stale:
                  type: array
                  description: VMs whose disks on this server may be old, and which need start-stale
                  items: {type: object, properties: {vm: {type: string}, host: {type: string}, written: {type: string, format: date-time}}}
  POST /v1/cluster/shutdown:
    description: It answers when the guests are off. Without a quorum it reaches only this host's guests.
    answer: The outcomes
  POST /v1/cluster/start:
    answer: Their names
  POST /v1/here/prepare-reboot:
    answer: The outcomes
  GET /v1/notifications:
    responses:
      "200":
        description: The targets
        content:
          application/json:
            schema:
              type: array
              items:
                type: object
                properties:
                  name: {type: string}
                  address: {type: string}
                  waiting: {type: integer, description: messages that are not delivered yet}
                  trouble: {type: string, description: why the last attempt failed}
                  smtp: {type: string}
                  from: {type: string}
                  to: {type: array, items: {type: string}}
                  digest: {type: string, description: 'changes with any field of the target, its secrets included'}
                  remind_seconds: {type: integer}
                  monthly_report: {type: boolean}
                  every_seconds: {type: integer, description: the period of a heartbeat; other targets lack it}
  GET /v1/audit:
    description: A server answers from its own copy of the audit trail, also without a quorum.
    parameters:
      - {name: vm, in: query, schema: {type: string}}
      - {name: by, in: query, description: a part of the sender's name, schema: {type: string}}
      - {name: kind, in: query, schema: {type: string, enum: [change, look, login, refusal]}}
      - {name: since, in: query, schema: {type: string, format: date-time}}
      - {name: until, in: query, schema: {type: string, format: date-time}}
      - {name: limit, in: query, schema: {type: integer, default: 100, maximum: 10000}}
    answer: The newest entries that match, oldest first.
  GET /v1/mutes:
    answer: The mutes, also those whose conditions are absent.
  PUT /v1/mutes/{id}:
    description: A condition of a VM or a host that is absent can be muted only for a time.
    parameters:
      - {name: id, in: path, required: true, description: 'the ID of a condition, KIND:VM, KIND, or the name of a VM', schema: {type: string}}
    answer: The mute.
  DELETE /v1/mutes/{id}:
    parameters:
      - {name: id, in: path, required: true, description: 'the ID of a condition, KIND:VM, KIND, or the name of a VM', schema: {type: string}}
  PUT /v1/notifications/{name}:
    requestBody:
      required: true
      content:
        application/json:
          schema:
            type: object
            properties:
              name: {type: string, description: ignored}
              webhook: {type: string, description: 'an http or https URL. It may end with #format=json, slack, teams, discord or ntfy'}
              smtp: {type: string, description: 'smtp://[USER@]HOST[:PORT] or smtps://[USER@]HOST[:PORT]'}
              password: {type: string}
              from: {type: string}
              to: {type: array, items: {type: string}}
              remind_seconds: {type: integer, description: 'repeat the open problems after this time without a message: 60 to 2592000. Default: never'}
              monthly_report: {type: boolean, description: also send the report of each month that has ended}
              heartbeat: {type: string, description: an http or https URL that each machine requests while the cluster works. Such a target gets no messages}
              every_seconds: {type: integer, description: 'the period of the heartbeat: 10 to 86400. Default: 60'}
  POST /v1/cluster/leave:
    description: The answer means that the order is stored. The daemon then closes its connections and starts afresh. The host has left when /v1/info on its socket has no name.
  GET /v1/cluster/backup:
    parameters:
      - {name: seal_to, in: query, schema: {type: string}, description: 'include the secrets, encrypted with HPKE to this X25519 public key, which is in Base64 for URLs without padding'}
    answer: The backup
  POST /v1/cluster/restore:
    description: If a store reserves a disk for the old cluster's VM, the disk is freed, unless it is still in use.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/certificates:
    answer: The certificates
  POST /v1/certificates/rotate:
    description: The rotation is complete when no certificate is `rotating` any more.
  GET /v1/tokens:
    answer: The tokens
  POST /v1/tokens:
    description: The token appears only in this response. The cluster stores only its hash.
    answer: The token
  GET /v1/nodes:
    answer: The hosts
  PATCH /v1/nodes/{name}:
    description: Declaring a host dead needs the role admin.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  DELETE /v1/nodes/{name}:
    description: The remaining hosts get a new CA.
    parameters:
      - {name: revoke, in: query, schema: {type: string, enum: ['yes']}, description: Remove the host even if it is online because its key was stolen}
      - {name: force, in: query, schema: {type: string, enum: ['yes']}, description: Remove the host even if it has the only copy of a disk or snapshot}
  GET /v1/nodes/{name}/only-copies:
    answer: The data
  GET /v1/nodes/{name}/evacuation-gaps:
    parameters:
      - {name: force, in: query, schema: {type: boolean}, description: Ask about a forced evacuation}
    answer: The VMs
  GET /v1/cluster/rebalancing:
    answer: The moves in their order
  GET /v1/vms:
    answer: The VMs
  POST /v1/vms:
    description: |
      This needs the role admin, because the spec names files on the hosts, which the daemons read as root. A disk that
      belongs to another VM is refused, unless both VMs name it with the option `,writers=many`. The same check applies
      when a disk is attached or moved, and when a VM is started.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/here/vms:
    description: The daemon answers from its own observations, even without etcd. A VM's spec may then be empty.
    answer: The VMs
  GET /v1/vms/{name}:
    answer: The VM
  PATCH /v1/vms/{name}:
    description: Stopping cuts the power. That needs `force` while a guest with a disk runs, so shut the guest down first.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  DELETE /v1/vms/{name}:
    description: The VM's definition is lost, which needs `force`.
    parameters:
      - {name: disks, in: query, schema: {type: string, enum: [keep, delete]}, description: delete removes its replicated disks from all hosts}
  GET /v1/vms/{name}/wait:
    description: After the timeout the answer is 409 with the code not-yet. It is 409 with filling-failed if the VM's disks could not be filled.
    parameters:
      - {name: for, in: query, required: true, schema: {type: string, enum: [filled, running, protected, paired, 'off', gone]}}
      - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
    responses:
      "200":
        description: The VM, or an empty object if it is gone
        content: {application/json: {schema: {anyOf: [{$ref: '#/components/schemas/VM'}, {type: object}]}}}
  GET /v1/images:
    answer: The images
  GET /v1/tasks:
    parameters:
      - {name: vm, in: query, schema: {type: string}, description: only the tasks of this VM}
    answer: The tasks
  GET /v1/tasks/{id}:
    answer: The task
  GET /v1/tasks/{id}/wait:
    description: Its state then says how. After the timeout the answer is 409 with the code not-yet.
    parameters:
      - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
    answer: The task
  POST /v1/tasks/{id}/cancel:
    description: This needs the role that the task names, and does not wait. The answer is 409 if the task has committed or ended.
    answer: The task
  GET /v1/events:
    description: The last 200 events. Each outage has one at its start and one at its end.
    answer: The events
  GET /v1/incidents:
    answer: The incidents
  GET /v1/deleted-vms:
    answer: The names
  GET /v1/vms/{name}/incidents:
    answer: The VM's past
  GET /v1/vms/{name}/events:
    description: The last 200 events. They remain available after the VM is deleted.
    answer: The events
  GET /v1/vms/{name}/samples:
    parameters:
      - {name: since, in: query, description: Return only newer samples, schema: {type: string, format: date-time}}
    answer: The samples
  GET /v1/vms/{name}/history:
    description: |
      Every host keeps the history of all VMs: one day at a resolution of a minute, and 31 days at a resolution of an
      hour. Measurements are added at the end of each minute. The history is deleted with the VM.
    parameters:
      - {name: since, in: query, description: 'default: a day ago', schema: {type: string, format: date-time}}
      - {name: points, in: query, description: The maximum number of points, schema: {type: integer, minimum: 1, maximum: 1500, default: 300}}
    answer: The history
  GET /v1/report:
    description: The cluster keeps five years. Months and days are those of the daemon's time zone.
    parameters:
      - {name: vm, in: query, description: 'default: all', schema: {type: string}}
      - {name: month, in: query, description: 'such as `2027-01`, or `last`; default: the current month', schema: {type: string}}
      - {name: days, in: query, description: 'instead of a month: the last days, including today', schema: {type: integer, minimum: 1, maximum: 366}}
    answer: The report
  POST /v1/vms/{name}/outages:
    responses: {'200': {description: It was added}}
  GET /v1/vms/{name}/console:
    description: |
      Upgrade the connection to `websocket` (text and binary messages both carry raw bytes) or to `tandem-console` (a raw
      byte stream). The connection closes when the primary ends; reconnect to reach the new primary. Many guests offer
      a root shell on the console, so a token with `no_console` is refused.
    parameters:
      - {name: recent, in: query, description: '`no` leaves out the recent output', schema: {type: string, enum: ['no']}}
    responses: {'101': {description: The console}}
  GET /v1/vms/{name}/screen:
    description: |
      Upgrade the connection as for the console. It then carries the screen stream, which docs/internals/formats.md specifies. The
      connection closes when the primary ends; reconnect to reach the new primary. Only a VM that boots through
      firmware has a screen. A token with `no_console` is refused.
    responses: {'101': {description: The screen stream}}
  GET /v1/vms/{name}/screenshot:
    description: Only a VM that boots through firmware has a screen. A token with `no_console` is refused.
    responses: {'200': {description: The picture, content: {image/png: {schema: {type: string, format: binary}}}}}
  GET /v1/vms/{name}/recording:
    description: |
      Upgrade the connection as for the console. The primary's host starts a passive copy of the VM, and the connection
      carries its snapshot and its log, as docs/internals/formats.md specifies. Close the connection to stop. The stream holds
      the guest's memory, so a token with `no_console` is refused.
    parameters:
      - {name: ring, in: query, description: 'Send another snapshot after each such period, for instance `10m`; at least `1s`', schema: {type: string}}
    responses: {'101': {description: The recorder's stream}}
  POST /v1/vms/{name}/move:
    description: The move has succeeded when the VM's `move` has `done`, and has failed when it has `over`.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/vms/{name}/move-gaps:
    parameters:
      - {name: role, in: query, required: true, schema: {type: string, enum: [primary, backup]}}
      - {name: to, in: query, required: true, schema: {type: string}, description: A node}
      - {name: from, in: query, schema: {type: string}, description: The host of the backup to move}
    answer: An empty list if it would not
  POST /v1/vms/{name}/resize:
    description: Returns when the guest has been notified. A disk cannot shrink.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  POST /v1/vms/{name}/memory:
    description: The guest returns as much memory as it can spare. A VM that is off gets the request when it starts.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  POST /v1/vms/{name}/attach:
    description: Returns when the guest has been notified. The disk stays attached after a failover.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  POST /v1/vms/{name}/detach:
    description: The data on the disk is kept. A disk that the guest may be using needs `force`.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/vms/{name}/disk-use:
    description: Ask this before you detach a disk from a running VM. The primary's host reads the disk's file systems.
    parameters:
      - {name: slot, in: query, required: true, schema: {type: integer}, description: Number of the disk; the first one is 0.}
    answer: The use
  PUT /v1/vms/{name}/link:
    description: The VM may be running or off. Its spec has the option link=down for as long as the link is down.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  PUT /v1/vms/{name}/cdrom:
    description: The image replaces the one in the drive. Returns when the VM's hosts have a copy of it and the guest can see it.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  DELETE /v1/vms/{name}/cdrom:
    description: The image is taken out even if the guest has locked the drive.
    parameters:
      - {name: drive, in: query, schema: {type: integer}, description: '0, which is the default, or 1 for the second drive'}
    responses: {'200': {$ref: '#/components/responses/Done'}}
  GET /v1/vms/{name}/disk-move:
    description: The current primary answers. The status is 404 if it has neither started a move nor taken one over.
    answer: The move
  POST /v1/vms/{name}/disk-move:
    description: |
      Returns when the move has started. The disk is copied while the guest uses it, and then the VM's definition names
      the new disk. A new disk that has data needs `force`.
  POST /v1/vms/{name}/verify:
    description: The VM's verification field shows the progress and the result. The field use needs the role admin.
    answer: The state before this verification
  PUT /v1/vms/{name}/verify-schedule:
    answer: The new schedule
  GET /v1/vms/{name}/snapshots:
    description: Lists the snapshots on all reachable hosts, the oldest first. It includes a snapshot that is being taken, or the latest one if that failed.
    parameters:
      - {name: former, in: query, schema: {type: string, enum: ['yes']}, description: also list the snapshots of deleted VMs that had this name}
    answer: The snapshots
  POST /v1/vms/{name}/snapshots:
    description: Returns when the snapshot has started. It is complete when the list shows the state `whole`.
    responses:
      "200":
        description: The name of the snapshot
        content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}
  POST /v1/vms/{name}/snapshots/{snapshot}/restore:
    description: |
      Returns when the restore has started. The VM's `filling` shows the progress, and is absent afterwards. Everything
      written since the snapshot is lost, which needs `force` or `stop`. A running VM needs `stop`, or the status is 409; it is started again afterwards.
    requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/RestoreSnapshotRequest'}}}}
    responses: {'200': {description: The VM's definition}}
  GET /v1/vms/{name}/snapshots/{snapshot}/export:
    description: |
      The stream has the snapshot, the definition of its VM and the files that the VM boots. If the export fails after it
      has begun, the connection is closed before the stream ends.
    parameters:
      - {name: memory, in: query, description: '`no` leaves out the guest''s memory.', schema: {type: string, enum: ['yes', 'no']}}
    responses: {'200': {description: The stream, content: {application/octet-stream: {schema: {type: string, format: binary}}}}}
  POST /v1/snapshots/import:
    description: |
      Returns when the snapshot is stored. A new VM's `filling` shows the progress of its disks. An existing VM is not changed,
      and the answer is 409 if a parameter other than `name` is given for it. 507 if the snapshot does not fit.
    parameters:
      - {name: name, in: query, description: The name of the VM. The default is its original name., schema: {type: string}}
      - {name: disk, in: query, description: '`replicated` (the default) or the address of a disk to be made, for each disk in order.', schema: {type: array, items: {type: string}}}
      - {name: network, in: query, description: The default is the VM's original network. Repeat it for each further network card., schema: {type: string}}
      - {name: ft, in: query, description: The default is the VM's original setting., schema: {type: string, enum: ['yes', 'no']}}
      - {name: start, in: query, schema: {type: string, enum: ['yes', 'no']}}
    requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
    responses: {'200': {description: The result of the import, content: {application/json: {schema: {$ref: '#/components/schemas/Imported'}}}}}
  GET /v1/archives:
    answer: The archives
  POST /v1/archives:
    description: The archive is created if the address has none. The answer has its key until that is confirmed.
    answer: The archive
  DELETE /v1/archives/{name}:
    description: Its content stays. 409 while a VM writes to it, or if it has history and its key is not confirmed.
  POST /v1/archives/{name}/confirm:
    requestBody: {required: true, content: {application/json: {schema: {type: object, required: [key], properties: {key: {type: string}}}}}}
  GET /v1/archives/{name}/vms:
    parameters:
      - {$ref: '#/components/parameters/asOf'}
    answer: Their names
  GET /v1/vms/{name}/archive:
    description: The VM need not exist any more. That is also true for the other routes of its archive.
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: refresh, in: query, description: 'List all objects again, and not only the new ones.', schema: {type: boolean}}
    answer: The history
  POST /v1/vms/{name}/archive/verify:
    answer: The job
  GET /v1/vms/{name}/archive/jobs/{id}:
    description: Ask the host that has begun it.
    responses: {'200': {description: The job, content: {application/json: {schema: {$ref: '#/components/schemas/ArchiveJob'}}}}}
  GET /v1/vms/{name}/archive/file:
    description: 'For a directory, the answer has the header `Tandem-Directory: yes` and one name in each line. 422 if the guest had no such file.'
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
      - {name: volume, in: query, description: 'The only file system to read, such as disk0p2, a label or a UUID.', schema: {type: string}}
      - {name: path, in: query, required: true, schema: {type: string}}
      - {name: escaped, in: query, description: The path is spelled as in a listing. Otherwise its bytes are tried first., schema: {type: boolean}}
    responses: {'200': {description: The file, content: {application/octet-stream: {schema: {type: string, format: binary}}}}}
  GET /v1/vms/{name}/archive/listing:
    description: A moment with a `time` stays open for five minutes, so that further listings, files and tars of it need no replay.
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
      - {name: volume, in: query, description: 'The only file system to read, such as disk0p2, a label or a UUID.', schema: {type: string}}
      - {name: path, in: query, required: true, schema: {type: string}}
      - {name: escaped, in: query, description: The path is spelled as in a listing. Otherwise its bytes are tried first., schema: {type: boolean}}
    responses: {'200': {description: The listing, content: {application/json: {schema: {$ref: '#/components/schemas/GuestListing'}}}}}
  GET /v1/vms/{name}/archive/tar:
    description: If a file can't be read, or may not be what the guest saw, the tar ends with `tandem-warnings.txt`.
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
      - {name: volume, in: query, description: 'The only file system to read, such as disk0p2, a label or a UUID.', schema: {type: string}}
      - {name: path, in: query, required: true, schema: {type: string}}
      - {name: escaped, in: query, description: The path is spelled as in a listing. Otherwise its bytes are tried first., schema: {type: boolean}}
      - {name: privileged, in: query, description: 'Keep devices, set-uid and set-gid bits, and all extended attributes.', schema: {type: boolean}}
    responses: {'200': {description: The tar, content: {application/x-tar: {schema: {type: string, format: binary}}}}}
  POST /v1/vms/{name}/archive/put-back:
    description: The answer comes when the task has ended, and has an `error` if that has failed. The task continues without the request. This needs the rights of the console. With `archive` or `as_of`, or for a moment on another VM's branch, it needs the role admin.
    answer: What was done
  GET /v1/vms/{name}/archive/files:
    description: The connection is upgraded as for a console, and the task ends with it. Its first line is JSON with the moment's `time`, or an `error`. Each request is a line of JSON with an `op` (`stat`, `list`, `ranges` or `read`), a `path` spelled as in a listing, and optionally `follow`, `xattrs`, `offset` and `length`. The answer is a line with a `refusal`, or with the numbers of the `files` that follow as further lines and of the `bytes` after those. The bytes of `ranges` are the offset and the length of each part that is no hole, as little-endian numbers of 8 bytes.
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
      - {name: volume, in: query, description: 'The only file system to read, such as disk0p2, a label or a UUID.', schema: {type: string}}
      - {name: task, in: query, description: The ID for the task., schema: {type: string}}
    responses: {'101': {description: The connection}}
  GET /v1/vms/{name}/archive/recording:
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, required: true, schema: {type: string, format: date-time}}
      - {name: until, in: query, required: true, schema: {type: string, format: date-time}}
    responses: {'200': {description: The recording, content: {application/octet-stream: {schema: {type: string, format: binary}}}}}
  GET /v1/vms/{name}/archive/versions:
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: path, in: query, required: true, schema: {type: string}}
      - {name: from, in: query, description: 'Without it, the search goes back as far as eight replays reach.', schema: {type: string, format: date-time}}
      - {name: until, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
    responses:
      "200":
        description: The first state and each change
        content: {application/json: {schema: {type: array, items: {$ref: '#/components/schemas/FileVersion'}}}}
  GET /v1/vms/{name}/archive/search:
    description: 'The connection is upgraded as for a console, and the search ends with it. Its first line is JSON, which may have an `error`. The rest is SSH without authentication. The global request `quick` takes an array of two times, and answers with one between them that needs hardly any replay. A channel of the type `moment`, with a time as its data, leads to a copy, and only one is served at a time. It carries such a line too, with the guest''s `address`, and then SSH again. There a channel of the type `port`, with the data `{"to": "ADDRESS:PORT"}`, is a TCP connection to the guest, and one of the type `console` is its console. The global request `exec` runs its data with the guest''s shell, `running` asks whether the guest is on, and `end` ends the copy.'
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
    responses: {'101': {description: The connection of the search}}
  GET /v1/vms/{name}/archive/trial:
    description: 'As for a search, but the first line comes when all copies run, and may have `warnings`. A channel of the type `member`, with the name of a VM as its data, leads to its copy.'
    parameters:
      - {$ref: '#/components/parameters/archive'}
      - {$ref: '#/components/parameters/branch'}
      - {$ref: '#/components/parameters/asOf'}
      - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      - {name: with, in: query, description: 'Another VM, as NAME or NAME=BRANCH. It may be repeated.', schema: {type: string}}
    responses: {'101': {description: The connection of the trial}}
  POST /v1/vms/{name}/rewind:
    description: To restore a VM on a new cluster, add its archive, and give its own name as `as`.
    answer: The job
  POST /v1/vms/{name}/clone:
    description: Returns when copying has started. The new VM's `filling` shows the progress, and is absent once the disks are complete.
    responses: {'200': {description: The new VM's definition}}
  PUT /v1/vms/{name}/schedule:
    description: The VM's `schedule` field shows the schedule.
    answer: The schedule
  DELETE /v1/vms/{name}/schedule:
    description: Existing snapshots are kept.
  POST /v1/vms/{name}/pin:
    requestBody: {content: {application/json: {schema: {type: object, properties: {image: {type: string, description: another image to boot}}}}}}
    responses: {'200': {$ref: '#/components/responses/Done'}}
  PUT /v1/vms/{name}/template:
    description: A template cannot be started. It serves as the source of clones.
  POST /v1/vms/{name}/accept:
    description: Their conditions are muted until they end, and no longer cost the VM its status. The request is refused if there are none.
    answer: The answers that were accepted.
  GET /v1/vms/{name}/secrets:
    answer: The names. Only an encrypted cluster backup has the values.
  POST /v1/vms/{name}/secrets:
    description: It needs the rights of the console.
  DELETE /v1/vms/{name}/secrets:
    parameters:
      - {name: secret, in: query, required: true, schema: {type: string}}
  POST /v1/vms/{name}/start-stale:
    description: Without accept_loss nothing is done, and the error (409) says what would be lost.
    answer: The VM is starting.
  GET /v1/disks:
    answer: The copies.
  DELETE /v1/disks/{disk}:
    parameters:
      - {name: disk, in: path, required: true, schema: {type: string}, description: 'replicated:ID'}
  POST /v1/vms/{name}/reset:
    description: A running guest with a disk loses its unflushed files, which needs `force`.
    responses: {'200': {$ref: '#/components/responses/Done'}}
  POST /v1/vms/{name}/test-failover:
    responses: {'200': {$ref: '#/components/responses/Done'}}
  POST /v1/vms/{name}/shutdown:
    description: Returns when the button has been pressed. The guest has powered off when the VM's `status` ends in `not running`. The request is refused if the guest has no driver for the button.
    responses: {'200': {$ref: '#/components/responses/Done'}}
components:
  securitySchemes:
    token: {type: http, scheme: bearer}
    cookie: {type: apiKey, in: cookie, name: __Host-tandem}
    certificate: {type: mutualTLS}
  parameters:
    force:
      name: force
      in: query
      schema: {type: string, enum: ["yes"]}
      description: |
        Accepts what the request destroys. Without it, such a request gets 409 with the code needs-confirmation and a text that names the loss.
        The same request below /v1/dry-run instead of /v1 changes nothing, and answers with an object whose list `lost` has the losses.
    archive: {name: archive, in: query, schema: {type: string}, description: "The default is the VM's archive, or else the only one."}
    branch: {name: branch, in: query, schema: {type: string}, description: "It is needed where several branches have the time."}
    asOf: {name: as_of, in: query, schema: {type: string, format: date-time}, description: "Read the bucket as it was then."}
    key: {name: Idempotency-Key, in: header, schema: {type: string, maxLength: 255}, description: "A unique text. If the same request has succeeded with the same key, nothing is done again."}
  responses:
    Done: {description: Done, content: {application/json: {schema: {type: object}}}}
    JoinToken:
      description: A token that lets hosts join
      content: {application/json: {schema: {type: object, required: [token], properties: {token: {type: string}}}}}
    Problem: {description: An error, content: {application/json: {schema: {$ref: "#/components/schemas/Problem"}}}}
