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
paths:
  /v1/openapi.yaml:
    get:
      tags: [access]
      summary: This document
      security: []
      responses:
        "200": {description: The document, content: {application/yaml: {schema: {type: string}}}}
  /v1/session:
    get:
      tags: [access]
      summary: Show the caller's identity and role
      responses:
        "200": {description: The caller, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
    post:
      tags: [access]
      summary: Log a browser in
      description: Sets a cookie that scripts can't read and other sites can't send.
      security: []
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [token], properties: {token: {type: string}}}}}
      responses:
        "200": {description: The caller who has logged in, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
    delete:
      tags: [access]
      summary: Log a browser out
      description: The token stays valid; DELETE /v1/tokens/{id} revokes it.
      security: []
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/info:
    get:
      tags: [cluster]
      summary: Show the daemon that answers this request
      responses:
        "200": {description: The daemon, content: {application/json: {schema: {$ref: "#/components/schemas/Info"}}}}
  /v1/metrics:
    get:
      tags: [cluster]
      summary: Metrics of this host and of the copies on it, for Prometheus
      responses:
        "200": {description: The metrics, content: {text/plain: {schema: {type: string}}}}
  /v1/stream:
    get:
      tags: [stream]
      summary: Stream changes and events as they happen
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
                  - $ref: "#/components/schemas/Info"
                  - $ref: "#/components/schemas/Node"
                  - $ref: "#/components/schemas/VM"
                  - $ref: "#/components/schemas/Gone"
                  - $ref: "#/components/schemas/VMEvent"
                  - $ref: "#/components/schemas/Tick"
  /v1/cluster/init:
    post:
      tags: [cluster]
      summary: Create a cluster with this host as its first member
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/InitRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
  /v1/cluster/join:
    post:
      tags: [cluster]
      summary: Join this host to a cluster
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/JoinRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/cluster/token:
    post:
      tags: [cluster]
      summary: Create a join token that is valid for one day
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
    delete:
      tags: [cluster]
      summary: Revoke all join tokens
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/cluster/confirm:
    post:
      tags: [cluster]
      summary: Accept an etcd that was wiped, or restored from a backup
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/cluster/options:
    get:
      tags: [cluster]
      summary: The settings of the cluster
      responses:
        "200":
          description: The settings
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
    patch:
      tags: [cluster]
      summary: Change the settings of the cluster that are given
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
      responses:
        "200":
          description: The new settings
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
  /v1/fence-devices:
    get:
      tags: [cluster]
      summary: List the fence devices, without their secrets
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
  /v1/fence-devices/{name}:
    parameters:
      - {name: name, in: path, required: true, description: the server that the device switches, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace the fence device of a server
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                agent: {type: string, description: such as fence_ipmilan}
                options: {type: object, additionalProperties: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [cluster]
      summary: Remove the fence device of a server
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/fence-devices/{name}/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Switch the other server off and on, after it was evacuated
      responses:
        "200":
          description: The task
          content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}
  /v1/addresses:
    get:
      tags: [cluster]
      summary: List the addresses of all routed cards, where they arrive, and their agents without secrets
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
                    arrival: {type: string, description: "here, moving, elsewhere, awaited or unproven; missing unless the primary's server reports on it"}
                    trouble: {type: string, description: what is wrong with the agent}
  /v1/vms/{name}/address-agent:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace the agent that moves a routed address at a provider
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/AddressAgent"}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [cluster]
      summary: Remove the agent of a routed address
      parameters:
        - {name: address, in: query, description: needed if the VM has more than one agent, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/address-agent/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Run the action validate-all of a VM's agents on all servers
      responses:
        "200":
          description: The outcome for each address and server
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  properties:
                    address: {type: string}
                    server: {type: string}
                    trouble: {type: string, description: missing if the agent has passed}
  /v1/cluster/dead:
    post:
      tags: [cluster]
      summary: Confirm that machines are off, and do all the steps that let their VMs continue
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/DeadRequest"}}}
      responses:
        "200":
          description: What was done, or would be
          content: {application/json: {schema: {$ref: "#/components/schemas/Rescue"}}}
  /v1/cluster/succeed:
    post:
      tags: [cluster]
      summary: Make this cluster the successor of those in a cluster backup, before its VMs are restored
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                origins: {type: array, items: {type: object}, description: the backup's `origins` field}
                force: {type: boolean, description: "even if a server of the old cluster answers, and would stop its VMs"}
      responses:
        "200":
          description: The servers of the old cluster that have not joined this one
          content:
            application/json:
              schema:
                type: object
                properties:
                  rejoin: {type: array, items: {type: string}, description: "they know this host, and join by themselves"}
                  strangers: {type: array, items: {type: string}, description: they don't}
  /v1/cluster/continue:
    post:
      tags: [cluster]
      summary: Confirm that machines are off, so that this server continues without a quorum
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
  /v1/cluster/shutdown:
    post:
      tags: [cluster]
      summary: Shut all guests down in order, until a server boots or POST /v1/cluster/start
      description: It answers when the guests are off. Without a quorum it reaches only this host's guests.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ShutdownRequest"}}}}
      responses:
        "200": {description: The outcomes, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VMOutcome"}}}}}
  /v1/cluster/start:
    post:
      tags: [cluster]
      summary: Start the VMs of the last shutdown of the cluster, in order
      responses:
        "200": {description: Their names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
  /v1/here/prepare-reboot:
    post:
      tags: [nodes]
      summary: Move the VMs of the host that answers to other hosts, and shut down those that can't move
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ShutdownRequest"}}}}
      responses:
        "200": {description: The outcomes, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VMOutcome"}}}}}
  /v1/notifications:
    get:
      tags: [cluster]
      summary: List the targets of notifications, without their secrets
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
                    digest: {type: string, description: "changes with any field of the target, its secrets included"}
                    remind_seconds: {type: integer}
                    monthly_report: {type: boolean}
                    every_seconds: {type: integer, description: "the period of a heartbeat; other targets lack it"}
  /v1/audit:
    get:
      tags: [cluster]
      summary: List who has done what
      description: A server answers from its own copy of the audit trail, also without a quorum.
      parameters:
        - {name: vm, in: query, schema: {type: string}}
        - {name: by, in: query, description: a part of the sender's name, schema: {type: string}}
        - {name: kind, in: query, schema: {type: string, enum: [change, look, login, refusal]}}
        - {name: since, in: query, schema: {type: string, format: date-time}}
        - {name: until, in: query, schema: {type: string, format: date-time}}
        - {name: limit, in: query, schema: {type: integer, default: 100, maximum: 10000}}
      responses:
        "200": {description: "The newest entries that match, oldest first.", content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}}}}
  /v1/mutes:
    get:
      tags: [cluster]
      summary: List the mutes
      responses:
        "200": {description: "The mutes, also those whose conditions are absent.", content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Mute"}}}}}
  /v1/mutes/{id}:
    parameters:
      - {name: id, in: path, required: true, description: "the ID of a condition, KIND:VM, KIND, or the name of a VM", schema: {type: string}}
    put:
      tags: [cluster]
      summary: Mute a condition
      description: A condition of a VM or a host that is absent can be muted only for a time.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MuteRequest"}}}}
      responses:
        "200": {description: The mute., content: {application/json: {schema: {$ref: "#/components/schemas/Mute"}}}}
    delete:
      tags: [cluster]
      summary: End a mute
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/notifications/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace a target of notifications
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                name: {type: string, description: ignored}
                webhook: {type: string, description: "an http or https URL. It may end with #format=json, slack, teams, discord or ntfy"}
                smtp: {type: string, description: "smtp://[USER@]HOST[:PORT] or smtps://[USER@]HOST[:PORT]"}
                password: {type: string}
                from: {type: string}
                to: {type: array, items: {type: string}}
                remind_seconds: {type: integer, description: "repeat the open problems after this time without a message: 60 to 2592000. Default: never"}
                monthly_report: {type: boolean, description: also send the report of each month that has ended}
                heartbeat: {type: string, description: "an http or https URL that each machine requests while the cluster works. Such a target gets no messages"}
                every_seconds: {type: integer, description: "the period of the heartbeat: 10 to 86400. Default: 60"}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [cluster]
      summary: Remove a target of notifications
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/notifications/{name}/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Send a test message or a heartbeat from this host
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/cluster/leave:
    post:
      tags: [cluster]
      summary: Make this host forget its cluster, and keep its disks and snapshots
      parameters: [{$ref: "#/components/parameters/force"}]
      description: The answer means that the order is stored. The daemon then closes its connections and starts afresh. The host has left when /v1/info on its socket has no name.
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/here/accept-drive:
    post:
      tags: [nodes]
      summary: Let this host keep replicated disks in their directory although its drive is no longer mounted
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/cluster/backup:
    get:
      tags: [cluster]
      summary: Export the definitions of the cluster's VMs and API tokens
      parameters:
        - {name: seal_to, in: query, schema: {type: string}, description: "include the secrets, encrypted with HPKE to this X25519 public key, which is in Base64 for URLs without padding"}
      responses:
        "200": {description: The backup, content: {application/json: {schema: {$ref: "#/components/schemas/Backup"}}}}
  /v1/cluster/restore:
    post:
      tags: [cluster]
      summary: Recreate one VM or one API token from a cluster backup
      description: If a store reserves a disk for the old cluster's VM, the disk is freed, unless it is still in use.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RestoreRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/certificates:
    get:
      tags: [cluster]
      summary: Certificates of the cluster's CA and of all hosts
      responses:
        "200": {description: The certificates, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Certificate"}}}}}
  /v1/certificates/rotate:
    post:
      tags: [cluster]
      summary: Give the cluster a new CA, and hosts and VMs new certificates
      description: The rotation is complete when no certificate is `rotating` any more.
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/tokens:
    get:
      tags: [access]
      summary: List the API tokens, without their secrets
      responses:
        "200": {description: The tokens, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Token"}}}}}
    post:
      tags: [access]
      summary: Create an API token
      description: The token appears only in this response. The cluster stores only its hash.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TokenRequest"}}}}
      responses:
        "200": {description: The token, content: {application/json: {schema: {$ref: "#/components/schemas/MadeToken"}}}}
  /v1/tokens/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    delete:
      tags: [access]
      summary: Revoke a token
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/nodes:
    get:
      tags: [nodes]
      summary: List the hosts
      responses:
        "200": {description: The hosts, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Node"}}}}}
  /v1/nodes/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    patch:
      tags: [nodes]
      summary: Evacuate, cordon or restore a host, or declare it dead
      description: Declaring a host dead needs the role admin.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NodeChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [nodes]
      summary: Permanently remove a host that is offline
      description: The remaining hosts get a new CA.
      parameters:
        - {name: revoke, in: query, schema: {type: string, enum: ["yes"]}, description: Remove the host even if it is online because its key was stolen}
        - {name: force, in: query, schema: {type: string, enum: ["yes"]}, description: Remove the host even if it has the only copy of a disk or snapshot}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/nodes/{name}/only-copies:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [nodes]
      summary: List the disks and snapshots that would be lost with a host
      responses:
        "200": {description: The data, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/OnlyCopy"}}}}}
  /v1/nodes/{name}/evacuation-gaps:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [nodes]
      summary: List the VMs whose protection an evacuation would interrupt
      parameters:
        - {name: force, in: query, schema: {type: boolean}, description: Ask about a forced evacuation}
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Gap"}}}}}
  /v1/cluster/rebalancing:
    get:
      tags: [nodes]
      summary: List the moves that would spread the primaries over the hosts
      responses:
        "200": {description: The moves in their order, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Shift"}}}}}
  /v1/vms:
    get:
      tags: [vms]
      summary: List the VMs
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
    post:
      tags: [vms]
      summary: Create a VM
      parameters: [{$ref: "#/components/parameters/key"}]
      description: |
        This needs the role admin, because the spec names files on the hosts, which the daemons read as root. A disk that
        belongs to another VM is refused, unless both VMs name it with the option `,writers=many`. The same check applies
        when a disk is attached or moved, and when a VM is started.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CreateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/here/vms:
    get:
      tags: [vms]
      summary: List the VMs that have a copy on this host
      description: The daemon answers from its own observations, even without etcd. A VM's spec may then be empty.
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
  /v1/vms/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show one VM
      responses:
        "200": {description: The VM, content: {application/json: {schema: {$ref: "#/components/schemas/VM"}}}}
    patch:
      tags: [vms]
      summary: Start or stop a VM, enable or disable FT, change its size
      description: Stopping cuts the power. That needs `force` while a guest with a disk runs, so shut the guest down first.
      parameters: [{$ref: "#/components/parameters/force"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VMChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [vms]
      summary: Stop and delete a VM; its disks are kept unless disks=delete is given
      description: The VM's definition is lost, which needs `force`.
      parameters: [{name: disks, in: query, schema: {type: string, enum: [keep, delete]}, description: delete removes its replicated disks from all hosts}, {$ref: "#/components/parameters/force"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/wait:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Wait until a VM is in a state
      description: After the timeout the answer is 409 with the code not-yet. It is 409 with filling-failed if the VM's disks could not be filled.
      parameters:
        - {name: for, in: query, required: true, schema: {type: string, enum: [filled, running, protected, paired, "off", gone]}}
        - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
      responses:
        "200": {description: "The VM, or an empty object if it is gone", content: {application/json: {schema: {anyOf: [{$ref: "#/components/schemas/VM"}, {type: object}]}}}}
  /v1/images:
    get:
      tags: [nodes]
      summary: List the named images of each host that answers
      responses:
        "200": {description: The images, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Image"}}}}}
  /v1/tasks:
    get:
      tags: [tasks]
      summary: List the running tasks and those of the last seven days, the oldest first
      parameters:
        - {name: vm, in: query, schema: {type: string}, description: only the tasks of this VM}
      responses:
        "200": {description: The tasks, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Task"}}}}}
  /v1/tasks/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      tags: [tasks]
      summary: Show a task
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
  /v1/tasks/{id}/wait:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      tags: [tasks]
      summary: Wait until a task has ended
      description: Its state then says how. After the timeout the answer is 409 with the code not-yet.
      parameters:
        - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
  /v1/tasks/{id}/cancel:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    post:
      tags: [tasks]
      summary: Have a task undone
      description: This needs the role that the task names, and does not wait. The answer is 409 if the task has committed or ended.
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
  /v1/events:
    get:
      tags: [vms]
      summary: Outages of hosts, witnesses, etcd, stores, switches, bridges and disks, the oldest first
      description: The last 200 events. Each outage has one at its start and one at its end.
      responses:
        "200": {description: The events, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
  /v1/incidents:
    get:
      tags: [vms]
      summary: List the ten newest outages, crashes and restarts, and count the unplanned failovers of the last day
      responses:
        "200": {description: The incidents, content: {application/json: {schema: {$ref: "#/components/schemas/Incidents"}}}}
  /v1/deleted-vms:
    get:
      tags: [vms]
      summary: List the names of the deleted VMs that still have snapshots
      responses:
        "200": {description: The names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
  /v1/vms/{name}/incidents:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show what a VM's events amount to, which is where it ran, when it was protected, and its incidents
      responses:
        "200": {description: The VM's past, content: {application/json: {schema: {$ref: "#/components/schemas/VMPast"}}}}
  /v1/vms/{name}/events:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: List a VM's events, the oldest first
      description: The last 200 events. They remain available after the VM is deleted.
      responses:
        "200": {description: The events, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
  /v1/vms/{name}/samples:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: since, in: query, description: Return only newer samples, schema: {type: string, format: date-time}}
    get:
      tags: [vms]
      summary: Get a VM's measurements of the last five minutes
      responses:
        "200": {description: The samples, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Sample"}}}}}
  /v1/vms/{name}/history:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: since, in: query, description: "default: a day ago", schema: {type: string, format: date-time}}
      - {name: points, in: query, description: The maximum number of points, schema: {type: integer, minimum: 1, maximum: 1500, default: 300}}
    get:
      tags: [vms]
      summary: Get a VM's measurements over hours, days or weeks
      description: |
        Every host keeps the history of all VMs: one day at a resolution of a minute, and 31 days at a resolution of an
        hour. Measurements are added at the end of each minute. The history is deleted with the VM.
      responses:
        "200": {description: The history, content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}}
  /v1/report:
    parameters:
      - {name: vm, in: query, description: "default: all", schema: {type: string}}
      - {name: month, in: query, description: "such as `2027-01`, or `last`; default: the current month", schema: {type: string}}
      - {name: days, in: query, description: "instead of a month: the last days, including today", schema: {type: integer, minimum: 1, maximum: 366}}
    get:
      tags: [vms]
      summary: Get the availability of the VMs, with their outages and pauses
      description: The cluster keeps five years. Months and days are those of the daemon's time zone.
      responses:
        "200": {description: The report, content: {application/json: {schema: {$ref: "#/components/schemas/Report"}}}}
  /v1/vms/{name}/outages:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Add a part of a cluster backup to a VM's record of outages
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/OutagesRequest"}}}}
      responses:
        "200": {description: It was added}
  /v1/vms/{name}/console:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: recent, in: query, description: "`no` leaves out the recent output", schema: {type: string, enum: ["no"]}}
    get:
      tags: [vms]
      summary: Connect to a VM's console
      description: |
        Upgrade the connection to `websocket` (text and binary messages both carry raw bytes) or to `tandem-console` (a raw
        byte stream). The connection closes when the primary ends; reconnect to reach the new primary. Many guests offer
        a root shell on the console, so a token with `no_console` is refused.
      responses:
        "101": {description: The console}
  /v1/vms/{name}/screen:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Connect to a VM's screen, keyboard and mouse
      description: |
        Upgrade the connection as for the console. It then carries the screen stream, which docs/internals/formats.md specifies. The
        connection closes when the primary ends; reconnect to reach the new primary. Only a VM that boots through
        firmware has a screen. A token with `no_console` is refused.
      responses:
        "101": {description: The screen stream}
  /v1/vms/{name}/screenshot:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Get what a VM's screen shows
      description: Only a VM that boots through firmware has a screen. A token with `no_console` is refused.
      responses:
        "200": {description: The picture, content: {image/png: {schema: {type: string, format: binary}}}}
  /v1/vms/{name}/recording:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: ring, in: query, description: "Send another snapshot after each such period, for instance `10m`; at least `1s`", schema: {type: string}}
    get:
      tags: [vms]
      summary: Record a running VM
      description: |
        Upgrade the connection as for the console. The primary's host starts a passive copy of the VM, and the connection
        carries its snapshot and its log, as docs/internals/formats.md specifies. Close the connection to stop. The stream holds
        the guest's memory, so a token with `no_console` is refused.
      responses:
        "101": {description: The recorder's stream}
  /v1/vms/{name}/move:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Move a copy to another host (live migration)
      description: The move has succeeded when the VM's `move` has `done`, and has failed when it has `over`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/move-gaps:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show whether a move would interrupt the VM's protection
      parameters:
        - {name: role, in: query, required: true, schema: {type: string, enum: [primary, backup]}}
        - {name: to, in: query, required: true, schema: {type: string}, description: A node}
        - {name: from, in: query, schema: {type: string}, description: The host of the backup to move}
      responses:
        "200": {description: An empty list if it would not, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Gap"}}}}}
  /v1/vms/{name}/resize:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Grow a disk of a VM
      description: Returns when the guest has been notified. A disk cannot shrink.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ResizeRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/memory:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Ask a guest to use only part of its memory (ballooning)
      description: The guest returns as much memory as it can spare. A VM that is off gets the request when it starts.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MemoryRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/attach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}]
      tags: [vms]
      summary: Attach a disk to an empty drive of a VM, running or not
      description: Returns when the guest has been notified. The disk stays attached after a failover.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AttachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/detach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}, {$ref: "#/components/parameters/force"}]
      tags: [vms]
      summary: Detach a disk from a VM, running or not
      description: The data on the disk is kept. A disk that the guest may be using needs `force`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DetachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/disk-use:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show whether the guest can do without a disk
      description: Ask this before you detach a disk from a running VM. The primary's host reads the disk's file systems.
      parameters: [{name: slot, in: query, required: true, schema: {type: integer}, description: Number of the disk; the first one is 0.}]
      responses:
        "200": {description: The use, content: {application/json: {schema: {$ref: "#/components/schemas/DiskUse"}}}}
  /v1/vms/{name}/link:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Take the link of a network card down, or bring it up
      description: The VM may be running or off. Its spec has the option link=down for as long as the link is down.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LinkRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/cdrom:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Put an ISO image into the CD-ROM drive of a VM, running or not
      description: The image replaces the one in the drive. Returns when the VM's hosts have a copy of it and the guest can see it.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/InsertRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [vms]
      summary: Empty the CD-ROM drive of a VM, running or not
      description: The image is taken out even if the guest has locked the drive.
      parameters: [{name: drive, in: query, schema: {type: integer}, description: "0, which is the default, or 1 for the second drive"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/disk-move:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show the progress of the latest disk move
      description: The current primary answers. The status is 404 if it has neither started a move nor taken one over.
      responses:
        "200": {description: The move, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMove"}}}}
    post:
      tags: [vms]
      summary: Move a disk of a running VM to other storage
      parameters: [{$ref: "#/components/parameters/force"}]
      description: |
        Returns when the move has started. The disk is copied while the guest uses it, and then the VM's definition names
        the new disk. A new disk that has data needs `force`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [vms]
      summary: Cancel a disk move that is still copying
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/verify:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Verify and repair a VM's disks and snapshots
      description: The VM's verification field shows the progress and the result. The field use needs the role admin.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VerifyRequest"}}}}
      responses:
        "200": {description: The state before this verification, content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}}
    delete:
      tags: [vms]
      summary: Abort the verification that is in progress
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/verify-schedule:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Change how often a VM's disks and snapshots are verified
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VerifyScheduleRequest"}}}}
      responses:
        "200": {description: The new schedule, content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}}
  /v1/vms/{name}/snapshots:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      parameters: [{name: former, in: query, schema: {type: string, enum: ["yes"]}, description: also list the snapshots of deleted VMs that had this name}]
      tags: [vms]
      summary: List the snapshots of a VM
      description: Lists the snapshots on all reachable hosts, the oldest first. It includes a snapshot that is being taken, or the latest one if that failed.
      responses:
        "200": {description: The snapshots, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Snapshot"}}}}}
    post:
      tags: [vms]
      summary: Take a snapshot of a running VM
      description: Returns when the snapshot has started. It is complete when the list shows the state `whole`.
      responses:
        "200": {description: The name of the snapshot, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
  /v1/vms/{name}/snapshots/{snapshot}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, schema: {type: string}}
    delete:
      tags: [vms]
      summary: Delete a snapshot
      parameters: [{$ref: "#/components/parameters/force"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/snapshots/{snapshot}/restore:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: snapshot, in: path, required: true, schema: {type: string}}
    post:
      tags: [vms]
      summary: Roll a VM back to a snapshot
      parameters: [{$ref: "#/components/parameters/force"}]
      description: |
        Returns when the restore has started. The VM's `filling` shows the progress, and is absent afterwards. Everything
        written since the snapshot is lost, which needs `force` or `stop`. A running VM needs `stop`, or the status is 409; it is started again afterwards.
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/RestoreSnapshotRequest"}}}}
      responses:
        "200": {description: The VM's definition}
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
      parameters:
        - {name: memory, in: query, description: "`no` leaves out the guest's memory.", schema: {type: string, enum: ["yes", "no"]}}
      responses:
        "200": {description: The stream, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
  /v1/snapshots/import:
    post:
      tags: [vms]
      summary: Store an exported snapshot, and create its VM if that does not exist
      description: |
        Returns when the snapshot is stored. A new VM's `filling` shows the progress of its disks. An existing VM is not changed,
        and the answer is 409 if a parameter other than `name` is given for it. 507 if the snapshot does not fit.
      parameters:
        - {name: name, in: query, description: The name of the VM. The default is its original name., schema: {type: string}}
        - {name: disk, in: query, description: "`replicated` (the default) or the address of a disk to be made, for each disk in order.", schema: {type: array, items: {type: string}}}
        - {name: network, in: query, description: The default is the VM's original network. Repeat it for each further network card., schema: {type: string}}
        - {name: ft, in: query, description: The default is the VM's original setting., schema: {type: string, enum: ["yes", "no"]}}
        - {name: start, in: query, schema: {type: string, enum: ["yes", "no"]}}
      requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses:
        "200": {description: The result of the import, content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}}
  /v1/archives:
    get:
      tags: [archives]
      summary: List the archives, without their secrets
      responses:
        "200": {description: The archives, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Archive"}}}}}
    post:
      tags: [archives]
      summary: Add an archive, or change its credentials
      description: The archive is created if the address has none. The answer has its key until that is confirmed.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveRequest"}}}}
      responses:
        "200": {description: The archive, content: {application/json: {schema: {$ref: "#/components/schemas/Archive"}}}}
  /v1/archives/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    delete:
      tags: [archives]
      summary: Make the cluster forget an archive
      description: Its content stays. 409 while a VM writes to it, or if it has history and its key is not confirmed.
      parameters: [{$ref: "#/components/parameters/force"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/archives/{name}/confirm:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Show that the key of an archive is kept outside the cluster
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [key], properties: {key: {type: string}}}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/archives/{name}/vms:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the VMs of which an archive has a history
      parameters:
        - {$ref: "#/components/parameters/asOf"}
      responses:
        "200": {description: Their names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
  /v1/vms/{name}/archive:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the times to which a VM can be rewound
      description: The VM need not exist any more. That is also true for the other routes of its archive.
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: refresh, in: query, description: "List all objects again, and not only the new ones.", schema: {type: boolean}}
      responses:
        "200": {description: The history, content: {application/json: {schema: {$ref: "#/components/schemas/Timeline"}}}}
  /v1/vms/{name}/archive/verify:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Begin to rehearse the restore of a VM
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Moment"}}}}
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
  /v1/vms/{name}/archive/jobs/{id}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: id, in: path, required: true, schema: {type: string}}
    get:
      tags: [archives]
      summary: Show how far a rewind or a rehearsal is
      description: Ask the host that has begun it.
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
  /v1/vms/{name}/archive/file:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a guest's file as it was at a moment
      description: "For a directory, the answer has the header `Tandem-Directory: yes` and one name in each line. 422 if the guest had no such file."
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
        - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
        - {name: volume, in: query, description: "The only file system to read, such as disk0p2, a label or a UUID.", schema: {type: string}}
        - {name: path, in: query, required: true, schema: {type: string}}
        - {name: escaped, in: query, description: "The path is spelled as in a listing. Otherwise its bytes are tried first.", schema: {type: boolean}}
      responses:
        "200": {description: The file, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
  /v1/vms/{name}/archive/listing:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List a guest's directory as it was at a moment
      description: A moment with a `time` stays open for five minutes, so that further listings, files and tars of it need no replay.
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
        - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
        - {name: volume, in: query, description: "The only file system to read, such as disk0p2, a label or a UUID.", schema: {type: string}}
        - {name: path, in: query, required: true, schema: {type: string}}
        - {name: escaped, in: query, description: "The path is spelled as in a listing. Otherwise its bytes are tried first.", schema: {type: boolean}}
      responses:
        "200": {description: The listing, content: {application/json: {schema: {$ref: "#/components/schemas/GuestListing"}}}}
  /v1/vms/{name}/archive/tar:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a guest's directory as a tar
      description: If a file can't be read, or may not be what the guest saw, the tar ends with `tandem-warnings.txt`.
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
        - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
        - {name: volume, in: query, description: "The only file system to read, such as disk0p2, a label or a UUID.", schema: {type: string}}
        - {name: path, in: query, required: true, schema: {type: string}}
        - {name: escaped, in: query, description: "The path is spelled as in a listing. Otherwise its bytes are tried first.", schema: {type: boolean}}
        - {name: privileged, in: query, description: "Keep devices, set-uid and set-gid bits, and all extended attributes.", schema: {type: boolean}}
      responses:
        "200": {description: The tar, content: {application/x-tar: {schema: {type: string, format: binary}}}}
  /v1/vms/{name}/archive/put-back:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Make files in the running guest as they were at a moment
      description: >-
        The answer comes when the task has ended, and has an `error` if that has failed. The task continues without the request.
        This needs the rights of the console. With `archive` or `as_of`, or for a moment on another VM's branch, it needs the role admin.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/PutBackRequest"}}}}
      responses:
        "200": {description: What was done, content: {application/json: {schema: {$ref: "#/components/schemas/PutBackReport"}}}}
  /v1/vms/{name}/archive/files:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Read the files of a moment over one connection
      description: >-
        The connection is upgraded as for a console, and the task ends with it. Its first line is JSON with the moment's `time`, or an `error`. Each request
        is a line of JSON with an `op` (`stat`, `list`, `ranges` or `read`), a `path` spelled as in a listing, and optionally `follow`, `xattrs`, `offset`
        and `length`. The answer is a line with a `refusal`, or with the numbers of the `files` that follow as further lines and of the `bytes` after those.
        The bytes of `ranges` are the offset and the length of each part that is no hole, as little-endian numbers of 8 bytes.
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
        - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
        - {name: volume, in: query, description: "The only file system to read, such as disk0p2, a label or a UUID.", schema: {type: string}}
        - {name: task, in: query, description: The ID for the task., schema: {type: string}}
      responses:
        "101": {description: The connection}
  /v1/vms/{name}/archive/recording:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a recording of a stretch of a VM's history
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, required: true, schema: {type: string, format: date-time}}
        - {name: until, in: query, required: true, schema: {type: string, format: date-time}}
      responses:
        "200": {description: The recording, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
  /v1/vms/{name}/archive/versions:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the seconds at which a guest's file or directory changed
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: path, in: query, required: true, schema: {type: string}}
        - {name: from, in: query, description: "Without it, the search goes back as far as eight replays reach.", schema: {type: string, format: date-time}}
        - {name: until, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
        - {name: disk, in: query, description: The only disk to look at., schema: {type: integer}}
      responses:
        "200": {description: The first state and each change, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/FileVersion"}}}}}
  /v1/vms/{name}/archive/search:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Run copies of moments that are cut off from every network
      description: >-
        The connection is upgraded as for a console, and the search ends with it. Its first line is JSON, which may have an `error`. The rest is SSH
        without authentication. The global request `quick` takes an array of two times, and answers with one between them that needs hardly any replay.
        A channel of the type `moment`, with a time as its data, leads to a copy, and only one is served at a time. It carries such a line too, with the
        guest's `address`, and then SSH again. There a channel of the type `port`, with the data `{"to": "ADDRESS:PORT"}`, is a TCP connection to the guest,
        and one of the type `console` is its console.
        The global request `exec` runs its data with the guest's shell, `running` asks whether the guest is on, and `end` ends the copy.
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      responses:
        "101": {description: The connection of the search}
  /v1/vms/{name}/rewind:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Begin to make a VM as it was at a moment
      description: To restore a VM on a new cluster, add its archive, and give its own name as `as`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RewindRequest"}}}}
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
  /v1/vms/{name}/clone:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}]
      tags: [vms]
      summary: Create a new VM from this one, with its own disks
      description: Returns when copying has started. The new VM's `filling` shows the progress, and is absent once the disks are complete.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CloneRequest"}}}}
      responses:
        "200": {description: The new VM's definition}
  /v1/vms/{name}/schedule:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Take snapshots of a VM at regular intervals, and delete old ones
      description: The VM's `schedule` field shows the schedule.
      parameters: [{$ref: "#/components/parameters/force"}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ScheduleRequest"}}}}
      responses:
        "200": {description: The schedule, content: {application/json: {schema: {$ref: "#/components/schemas/Schedule"}}}}
    delete:
      tags: [vms]
      summary: Remove a VM's snapshot schedule
      description: Existing snapshots are kept.
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/pin:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Make a VM boot the current version of its image, kernel, initrd and firmware from its next start
      requestBody: {content: {application/json: {schema: {type: object, properties: {image: {type: string, description: another image to boot}}}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/template:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Turn a stopped VM into a template, or a template back into a VM
      description: A template cannot be started. It serves as the source of clones.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TemplateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/accept:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Accept the answers of a VM that stay unknown
      description: Their conditions are muted until they end, and no longer cost the VM its status. The request is refused if there are none.
      responses:
        "200": {description: The answers that were accepted., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Answer"}}}}}
  /v1/vms/{name}/secrets:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: List the names of the secrets for a VM's checks
      responses:
        "200": {description: The names. Only an encrypted cluster backup has the values., content: {application/json: {schema: {type: array, items: {type: string}}}}}
    post:
      tags: [vms]
      summary: Add or replace a secret
      description: It needs the rights of the console.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SecretRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
    delete:
      tags: [vms]
      summary: Remove a secret that no check uses
      parameters:
        - {name: secret, in: query, required: true, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/start-stale:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Start a VM from a stale copy of its replicated disks
      description: Without accept_loss nothing is done, and the error (409) says what would be lost.
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/StaleStartRequest"}}}}
      responses:
        "200": {description: The VM is starting., content: {application/json: {schema: {$ref: "#/components/schemas/StaleStart"}}}}
  /v1/disks:
    get:
      tags: [vms]
      summary: List each host's copies of replicated disks, including those that no VM uses
      responses:
        "200": {description: The copies., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/ReplicatedFile"}}}}}
  /v1/disks/{disk}:
    parameters: [{name: disk, in: path, required: true, schema: {type: string}, description: "replicated:ID"}]
    delete:
      tags: [vms]
      summary: Delete all copies of a replicated disk that is in no drive
      parameters: [{$ref: "#/components/parameters/force"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/reset:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Press the reset button
      description: A running guest with a disk loses its unflushed files, which needs `force`.
      parameters: [{$ref: "#/components/parameters/force"}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/test-failover:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Kill the primary of a protected VM, so that its backup takes over
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/vms/{name}/shutdown:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Press the power button, which asks the guest to shut down
      description: Returns when the button has been pressed. The guest has powered off when the VM's `status` ends in `not running`. The request is refused if the guest has no driver for the button.
      responses:
        "200": {$ref: "#/components/responses/Done"}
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
    name: {name: name, in: path, required: true, schema: {type: string}}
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
