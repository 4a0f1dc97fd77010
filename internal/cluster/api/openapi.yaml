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
      x-role: public
      security: []
      responses:
        "200": {description: The document, content: {application/yaml: {schema: {type: string}}}}
  /v1/session:
    get:
      tags: [access]
      summary: Show the caller's identity and role
      x-role: view
      responses:
        "200": {description: The caller, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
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
        "200": {description: The caller who has logged in, content: {application/json: {schema: {$ref: "#/components/schemas/Grant"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [access]
      summary: Log a browser out
      description: The token stays valid; DELETE /v1/tokens/{id} revokes it.
      x-role: public
      security: []
      responses:
        "200": {$ref: "#/components/responses/Done"}
  /v1/info:
    get:
      tags: [cluster]
      summary: Show the daemon that answers this request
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
      summary: Stream changes and events as they happen
      description: |
        Server-Sent Events. `info`, `node` and `vm` carry an object's current state (Info, Node, VM), `gone` names a
        deleted object, `event` carries a VM's event, and `tick` carries the newest samples every second.
        All messages except ticks have an id, and a reader that reconnects with Last-Event-ID gets those that it missed.
        If they are no longer available, the reader gets `reset` and must reload GET /v1/info, /v1/nodes and /v1/vms.
        New readers and readers that fall behind also get `reset`. A reader that reads nothing for ten seconds is
        disconnected.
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
      summary: Create a cluster with this host as its first member
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/InitRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/join:
    post:
      tags: [cluster]
      summary: Join this host to a cluster
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/JoinRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/token:
    post:
      tags: [cluster]
      summary: Create a join token that is valid for one day
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/JoinToken"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: Revoke all join tokens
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
  /v1/cluster/options:
    get:
      tags: [cluster]
      summary: The settings of the cluster
      x-role: view
      responses:
        "200":
          description: The settings
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
        default: {$ref: "#/components/responses/Problem"}
    patch:
      tags: [cluster]
      summary: Change the settings of the cluster that are given
      x-role: admin
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
      responses:
        "200":
          description: The new settings
          content: {application/json: {schema: {$ref: "#/components/schemas/ClusterOptions"}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/fence-devices:
    get:
      tags: [cluster]
      summary: List the fence devices, without their secrets
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/fence-devices/{name}:
    parameters:
      - {name: name, in: path, required: true, description: the server that the device switches, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace the fence device of a server
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: Remove the fence device of a server
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/fence-devices/{name}/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Switch the other server off and on, after it was evacuated
      x-role: admin
      responses:
        "200":
          description: The task
          content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/addresses:
    get:
      tags: [cluster]
      summary: List the addresses of all routed cards, where they arrive, and their agents without secrets
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/address-agent:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace the agent that moves a routed address at a provider
      x-role: admin
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/AddressAgent"}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: Remove the agent of a routed address
      x-role: admin
      parameters:
        - {name: address, in: query, description: needed if the VM has more than one agent, schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/address-agent/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Run the action validate-all of a VM's agents on all servers
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/dead:
    post:
      tags: [cluster]
      summary: Confirm that machines are off, and do all the steps that let their VMs continue
      x-role: admin
      requestBody:
        required: true
        content: {application/json: {schema: {$ref: "#/components/schemas/DeadRequest"}}}
      responses:
        "200":
          description: What was done, or would be
          content: {application/json: {schema: {$ref: "#/components/schemas/Rescue"}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/succeed:
    post:
      tags: [cluster]
      summary: Make this cluster the successor of those in a cluster backup, before its VMs are restored
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/continue:
    post:
      tags: [cluster]
      summary: Confirm that machines are off, so that this server continues without a quorum
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/shutdown:
    post:
      tags: [cluster]
      summary: Shut all guests down in order, until a server boots or POST /v1/cluster/start
      description: It answers when the guests are off. Without a quorum it reaches only this host's guests.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ShutdownRequest"}}}}
      responses:
        "200": {description: The outcomes, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VMOutcome"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/start:
    post:
      tags: [cluster]
      summary: Start the VMs of the last shutdown of the cluster, in order
      x-role: operate
      responses:
        "200": {description: Their names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/here/prepare-reboot:
    post:
      tags: [nodes]
      summary: Move the VMs of the host that answers to other hosts, and shut down those that can't move
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ShutdownRequest"}}}}
      responses:
        "200": {description: The outcomes, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VMOutcome"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/notifications:
    get:
      tags: [cluster]
      summary: List the targets of notifications, without their secrets
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/audit:
    get:
      tags: [cluster]
      summary: List who has done what
      description: A server answers from its own copy of the audit trail, also without a quorum.
      x-role: admin
      parameters:
        - {name: vm, in: query, schema: {type: string}}
        - {name: by, in: query, description: a part of the sender's name, schema: {type: string}}
        - {name: kind, in: query, schema: {type: string, enum: [change, look, login, refusal]}}
        - {name: since, in: query, schema: {type: string, format: date-time}}
        - {name: until, in: query, schema: {type: string, format: date-time}}
        - {name: limit, in: query, schema: {type: integer, default: 100, maximum: 10000}}
      responses:
        "200": {description: "The newest entries that match, oldest first.", content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/AuditEntry"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/mutes:
    get:
      tags: [cluster]
      summary: List the mutes
      x-role: view
      responses:
        "200": {description: "The mutes, also those whose conditions are absent.", content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Mute"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/mutes/{id}:
    parameters:
      - {name: id, in: path, required: true, description: "the ID of a condition, KIND:VM, KIND, or the name of a VM", schema: {type: string}}
    put:
      tags: [cluster]
      summary: Mute a condition
      description: A condition of a VM or a host that is absent can be muted only for a time.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MuteRequest"}}}}
      responses:
        "200": {description: The mute., content: {application/json: {schema: {$ref: "#/components/schemas/Mute"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: End a mute
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/notifications/{name}:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    put:
      tags: [cluster]
      summary: Add or replace a target of notifications
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [cluster]
      summary: Remove a target of notifications
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/notifications/{name}/test:
    parameters:
      - {name: name, in: path, required: true, schema: {type: string}}
    post:
      tags: [cluster]
      summary: Send a test message or a heartbeat from this host
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/leave:
    post:
      tags: [cluster]
      summary: Make this host forget its cluster, and keep its disks and snapshots
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/here/accept-drive:
    post:
      tags: [nodes]
      summary: Let this host keep replicated disks in their directory although its drive is no longer mounted
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/backup:
    get:
      tags: [cluster]
      summary: Export the definitions of the cluster's VMs and API tokens
      x-role: admin
      parameters:
        - {name: seal_to, in: query, schema: {type: string}, description: "include the secrets, encrypted with HPKE to this X25519 public key, which is in Base64 for URLs without padding"}
      responses:
        "200": {description: The backup, content: {application/json: {schema: {$ref: "#/components/schemas/Backup"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/cluster/restore:
    post:
      tags: [cluster]
      summary: Recreate one VM or one API token from a cluster backup
      description: If a store reserves a disk for the old cluster's VM, the disk is freed, unless it is still in use.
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
      description: The rotation is complete when no certificate is `rotating` any more.
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tokens:
    get:
      tags: [access]
      summary: List the API tokens, without their secrets
      x-role: admin
      responses:
        "200": {description: The tokens, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Token"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [access]
      summary: Create an API token
      description: The token appears only in this response. The cluster stores only its hash.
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
      summary: List the hosts
      x-role: view
      responses:
        "200": {description: The hosts, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Node"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/nodes/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    patch:
      tags: [nodes]
      summary: Evacuate, cordon or restore a host, or declare it dead
      description: Declaring a host dead needs the role admin.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/NodeChange"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [nodes]
      summary: Permanently remove a host that is offline
      description: The remaining hosts get a new CA.
      x-role: admin
      parameters:
        - {name: revoke, in: query, schema: {type: string, enum: ["yes"]}, description: Remove the host even if it is online because its key was stolen}
        - {name: force, in: query, schema: {type: string, enum: ["yes"]}, description: Remove the host even if it has the only copy of a disk or snapshot}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/nodes/{name}/only-copies:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [nodes]
      summary: List the disks and snapshots that would be lost with a host
      x-role: view
      responses:
        "200": {description: The data, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/OnlyCopy"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/nodes/{name}/evacuation-gaps:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [nodes]
      summary: List the VMs whose protection an evacuation would interrupt
      x-role: view
      parameters:
        - {name: force, in: query, schema: {type: boolean}, description: Ask about a forced evacuation}
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Gap"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms:
    get:
      tags: [vms]
      summary: List the VMs
      x-role: view
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Create a VM
      parameters: [{$ref: "#/components/parameters/key"}]
      description: |
        This needs the role admin, because the spec names files on the hosts, which the daemons read as root. A disk that
        belongs to another VM is refused, unless both VMs name it with the option `,writers=many`. The same check applies
        when a disk is attached or moved, and when a VM is started.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CreateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/here/vms:
    get:
      tags: [vms]
      summary: List the VMs that have a copy on this host
      description: The daemon answers from its own observations, even without etcd. A VM's spec may then be empty.
      x-role: view
      responses:
        "200": {description: The VMs, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/VM"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show one VM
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
      summary: Stop and delete a VM; its disks are kept unless disks=delete is given
      x-role: admin
      parameters: [{name: disks, in: query, schema: {type: string, enum: [keep, delete]}, description: delete removes its replicated disks from all hosts}]
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/wait:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Wait until a VM is in a state
      description: After the timeout the answer is 409 with the code not-yet. It is 409 with filling-failed if the VM's disks could not be filled.
      x-role: view
      parameters:
        - {name: for, in: query, required: true, schema: {type: string, enum: [filled, running, protected, paired, "off", gone]}}
        - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
      responses:
        "200": {description: "The VM, or an empty object if it is gone", content: {application/json: {schema: {anyOf: [{$ref: "#/components/schemas/VM"}, {type: object}]}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/images:
    get:
      tags: [nodes]
      summary: List the named images of each host that answers
      x-role: view
      responses:
        "200": {description: The images, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Image"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tasks:
    get:
      tags: [tasks]
      summary: List the running tasks and those of the last seven days, the oldest first
      x-role: view
      parameters:
        - {name: vm, in: query, schema: {type: string}, description: only the tasks of this VM}
      responses:
        "200": {description: The tasks, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Task"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tasks/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      tags: [tasks]
      summary: Show a task
      x-role: view
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tasks/{id}/wait:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      tags: [tasks]
      summary: Wait until a task has ended
      description: Its state then says how. After the timeout the answer is 409 with the code not-yet.
      x-role: view
      parameters:
        - {name: timeout, in: query, schema: {type: string, default: 30s}, description: at most 10m}
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/tasks/{id}/cancel:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    post:
      tags: [tasks]
      summary: Have a task undone
      description: This needs the role that the task names, and does not wait. The answer is 409 if the task has committed or ended.
      x-role: operate
      responses:
        "200": {description: The task, content: {application/json: {schema: {$ref: "#/components/schemas/Task"}}}}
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
      summary: List a VM's events, the oldest first
      description: The last 200 events. They remain available after the VM is deleted.
      x-role: view
      responses:
        "200": {description: The events, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Event"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/samples:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: since, in: query, description: Return only newer samples, schema: {type: string, format: date-time}}
    get:
      tags: [vms]
      summary: Get a VM's measurements of the last five minutes
      x-role: view
      responses:
        "200": {description: The samples, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Sample"}}}}}
        default: {$ref: "#/components/responses/Problem"}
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
      x-role: view
      responses:
        "200": {description: The history, content: {application/json: {schema: {$ref: "#/components/schemas/History"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/report:
    parameters:
      - {name: vm, in: query, description: "default: all", schema: {type: string}}
      - {name: month, in: query, description: "such as `2027-01`, or `last`; default: the current month", schema: {type: string}}
      - {name: days, in: query, description: "instead of a month: the last days, including today", schema: {type: integer, minimum: 1, maximum: 366}}
    get:
      tags: [vms]
      summary: Get the availability of the VMs, with their outages and pauses
      description: The cluster keeps five years. Months and days are those of the daemon's time zone.
      x-role: view
      responses:
        "200": {description: The report, content: {application/json: {schema: {$ref: "#/components/schemas/Report"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/outages:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Add a part of a cluster backup to a VM's record of outages
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/OutagesRequest"}}}}
      responses:
        "200": {description: It was added}
        default: {$ref: "#/components/responses/Problem"}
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
      x-role: operate
      responses:
        "101": {description: The console}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/screen:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Connect to a VM's screen, keyboard and mouse
      description: |
        Upgrade the connection as for the console. It then carries the screen stream, which docs/reference/api.md specifies. The
        connection closes when the primary ends; reconnect to reach the new primary. Only a VM that boots through
        firmware has a screen. A token with `no_console` is refused.
      x-role: operate
      responses:
        "101": {description: The screen stream}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/screenshot:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Get what a VM's screen shows
      description: Only a VM that boots through firmware has a screen. A token with `no_console` is refused.
      x-role: operate
      responses:
        "200": {description: The picture, content: {image/png: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/recording:
    parameters:
      - $ref: "#/components/parameters/name"
      - {name: ring, in: query, description: "Send another snapshot after each such period, for instance `10m`; at least `1s`", schema: {type: string}}
    get:
      tags: [vms]
      summary: Record a running VM
      description: |
        Upgrade the connection as for the console. The primary's host starts a passive copy of the VM, and the connection
        carries its snapshot and its log, as docs/reference/api.md specifies. Close the connection to stop. The stream holds
        the guest's memory, so a token with `no_console` is refused.
      x-role: operate
      responses:
        "101": {description: The recorder's stream}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/move:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Move a copy to another host (live migration)
      description: The move has succeeded when the VM's `move` has `done`, and has failed when it has `over`.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/move-gaps:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show whether a move would interrupt the VM's protection
      x-role: view
      parameters:
        - {name: role, in: query, required: true, schema: {type: string, enum: [primary, backup]}}
        - {name: to, in: query, required: true, schema: {type: string}, description: A node}
        - {name: from, in: query, schema: {type: string}, description: The host of the backup to move}
      responses:
        "200": {description: An empty list if it would not, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Gap"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/resize:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Grow a disk of a VM
      description: Returns when the guest has been notified. A disk cannot shrink.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ResizeRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/memory:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Ask a guest to use only part of its memory (ballooning)
      description: The guest returns as much memory as it can spare. A VM that is off gets the request when it starts.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/MemoryRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/attach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}]
      tags: [vms]
      summary: Attach a disk to an empty drive of a VM, running or not
      description: Returns when the guest has been notified. The disk stays attached after a failover.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/AttachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/detach:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}]
      tags: [vms]
      summary: Detach a disk from a VM, running or not
      description: The data on the disk is kept. The guest must have unmounted the disk.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DetachRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/disk-use:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show whether the guest can do without a disk
      description: Ask this before you detach a disk from a running VM. The primary's host reads the disk's file systems.
      parameters: [{name: slot, in: query, required: true, schema: {type: integer}, description: Number of the disk; the first one is 0.}]
      x-role: operate
      responses:
        "200": {description: The use, content: {application/json: {schema: {$ref: "#/components/schemas/DiskUse"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/link:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Take the link of a network card down, or bring it up
      description: The VM may be running or off. Its spec has the option link=down for as long as the link is down.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/LinkRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/cdrom:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Put an ISO image into the CD-ROM drive of a VM, running or not
      description: The image replaces the one in the drive. Returns when the VM's hosts have a copy of it and the guest can see it.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/InsertRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Empty the CD-ROM drive of a VM, running or not
      description: The image is taken out even if the guest has locked the drive.
      parameters: [{name: drive, in: query, schema: {type: integer}, description: "0, which is the default, or 1 for the second drive"}]
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/disk-move:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: Show the progress of the latest disk move
      description: The current primary answers. The status is 404 if it has neither started a move nor taken one over.
      x-role: view
      responses:
        "200": {description: The move, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMove"}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Move a disk of a running VM to other storage
      description: |
        Returns when the move has started. The disk is copied while the guest uses it, and then the VM's definition names
        the new disk. The previous contents of the new disk are lost.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/DiskMoveRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Cancel a disk move that is still copying
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/verify:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Compare and repair the copies of a running VM's replicated disks
      description: The VM's verification field shows the progress and the result. The field use needs the role admin.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VerifyRequest"}}}}
      responses:
        "200": {description: The state before this verification, content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Abort the verification that is in progress
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/verify-schedule:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Change how often a VM's replicated disks are verified
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/VerifyScheduleRequest"}}}}
      responses:
        "200": {description: The new schedule, content: {application/json: {schema: {$ref: "#/components/schemas/Verification"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/snapshots:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: List the snapshots of a VM
      description: Lists the snapshots on all reachable hosts, the oldest first. It includes a snapshot that is being taken, or the latest one if that failed.
      x-role: view
      responses:
        "200": {description: The snapshots, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Snapshot"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Take a snapshot of a running VM
      description: Returns when the snapshot has started. It is complete when the list shows the state `whole`.
      x-role: operate
      responses:
        "200": {description: The name of the snapshot, content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}}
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
      summary: Roll a VM back to a snapshot
      description: |
        Returns when the restore has started. The VM's `filling` shows the progress, and is absent afterwards. Everything
        written since the snapshot is lost. A running VM needs `stop`, or the status is 409; it is started again afterwards.
      x-role: admin
      requestBody: {content: {application/json: {schema: {$ref: "#/components/schemas/RestoreSnapshotRequest"}}}}
      responses:
        "200": {description: The VM's definition}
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
        Returns when the snapshot is stored. A new VM's `filling` shows the progress of its disks. An existing VM is not changed,
        and the answer is 409 if a parameter other than `name` is given for it. 507 if the snapshot does not fit.
      x-role: admin
      parameters:
        - {name: name, in: query, description: The name of the VM. The default is its original name., schema: {type: string}}
        - {name: disk, in: query, description: "`replicated` (the default) or the address of a disk to be made, for each disk in order.", schema: {type: array, items: {type: string}}}
        - {name: network, in: query, description: The default is the VM's original network. Repeat it for each further network card., schema: {type: string}}
        - {name: ft, in: query, description: The default is the VM's original setting., schema: {type: string, enum: ["yes", "no"]}}
        - {name: start, in: query, schema: {type: string, enum: ["yes", "no"]}}
      requestBody: {required: true, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses:
        "200": {description: The result of the import, content: {application/json: {schema: {$ref: "#/components/schemas/Imported"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/archives:
    get:
      tags: [archives]
      summary: List the archives, without their secrets
      x-role: view
      responses:
        "200": {description: The archives, content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Archive"}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [archives]
      summary: Add an archive, or change its credentials
      description: The archive is created if the address has none. The answer has its key until that is confirmed.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveRequest"}}}}
      responses:
        "200": {description: The archive, content: {application/json: {schema: {$ref: "#/components/schemas/Archive"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/archives/{name}:
    parameters: [{$ref: "#/components/parameters/name"}]
    delete:
      tags: [archives]
      summary: Make the cluster forget an archive
      description: Its content stays. 409 while a VM writes to it, or if it has history and its key is not confirmed.
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/archives/{name}/confirm:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Show that the key of an archive is kept outside the cluster
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {type: object, required: [key], properties: {key: {type: string}}}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/archives/{name}/vms:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the VMs of which an archive has a history
      x-role: view
      parameters:
        - {$ref: "#/components/parameters/asOf"}
      responses:
        "200": {description: Their names, content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the times to which a VM can be rewound
      description: The VM need not exist any more. That is also true for the other routes of its archive.
      x-role: view
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: refresh, in: query, description: "List all objects again, and not only the new ones.", schema: {type: boolean}}
      responses:
        "200": {description: The history, content: {application/json: {schema: {$ref: "#/components/schemas/Timeline"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/verify:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Begin to rehearse the restore of a VM
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Moment"}}}}
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/jobs/{id}:
    parameters:
      - {$ref: "#/components/parameters/name"}
      - {name: id, in: path, required: true, schema: {type: string}}
    get:
      tags: [archives]
      summary: Show how far a rewind or a rehearsal is
      description: Ask the host that has begun it.
      x-role: view
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/file:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a guest's file as it was at a moment
      description: "For a directory, the answer has the header `Tandem-Directory: yes` and one name in each line. 422 if the guest had no such file."
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/listing:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List a guest's directory as it was at a moment
      description: A moment with a `time` stays open for five minutes, so that further listings, files and tars of it need no replay.
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/tar:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a guest's directory as a tar
      description: If a file can't be read, or may not be what the guest saw, the tar ends with `tandem-warnings.txt`.
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/put-back:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Make files in the running guest as they were at a moment
      description: >-
        The answer comes when the task has ended, and has an `error` if that has failed. The task continues without the request.
        This needs the rights of the console. With `archive` or `as_of`, or for a moment on another VM's branch, it needs the role admin.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/PutBackRequest"}}}}
      responses:
        "200": {description: What was done, content: {application/json: {schema: {$ref: "#/components/schemas/PutBackReport"}}}}
        default: {$ref: "#/components/responses/Problem"}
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
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/recording:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: Get a recording of a stretch of a VM's history
      x-role: admin
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, required: true, schema: {type: string, format: date-time}}
        - {name: until, in: query, required: true, schema: {type: string, format: date-time}}
      responses:
        "200": {description: The recording, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/archive/versions:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [archives]
      summary: List the seconds at which a guest's file or directory changed
      x-role: admin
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
        default: {$ref: "#/components/responses/Problem"}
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
      x-role: admin
      parameters:
        - {$ref: "#/components/parameters/archive"}
        - {$ref: "#/components/parameters/branch"}
        - {$ref: "#/components/parameters/asOf"}
        - {name: time, in: query, description: The default is the latest moment., schema: {type: string, format: date-time}}
      responses:
        "101": {description: The connection of the search}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/rewind:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [archives]
      summary: Begin to make a VM as it was at a moment
      description: To restore a VM on a new cluster, add its archive, and give its own name as `as`.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/RewindRequest"}}}}
      responses:
        "200": {description: The job, content: {application/json: {schema: {$ref: "#/components/schemas/ArchiveJob"}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/clone:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      parameters: [{$ref: "#/components/parameters/key"}]
      tags: [vms]
      summary: Create a new VM from this one, with its own disks
      description: Returns when copying has started. The new VM's `filling` shows the progress, and is absent once the disks are complete.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CloneRequest"}}}}
      responses:
        "200": {description: The new VM's definition}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/schedule:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Take snapshots of a VM at regular intervals, and delete old ones
      description: The VM's `schedule` field shows the schedule.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/ScheduleRequest"}}}}
      responses:
        "200": {description: The schedule, content: {application/json: {schema: {$ref: "#/components/schemas/Schedule"}}}}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Remove a VM's snapshot schedule
      description: Existing snapshots are kept.
      x-role: admin
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/pin:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Make a VM boot the current version of its image, kernel, initrd and firmware from its next start
      x-role: admin
      requestBody: {content: {application/json: {schema: {type: object, properties: {image: {type: string, description: another image to boot}}}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/template:
    parameters: [{$ref: "#/components/parameters/name"}]
    put:
      tags: [vms]
      summary: Turn a stopped VM into a template, or a template back into a VM
      description: A template cannot be started. It serves as the source of clones.
      x-role: admin
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/TemplateRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/accept:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Accept the answers of a VM that stay unknown
      description: Their conditions are muted until they end, and no longer cost the VM its status. The request is refused if there are none.
      x-role: operate
      responses:
        "200": {description: The answers that were accepted., content: {application/json: {schema: {type: array, items: {$ref: "#/components/schemas/Answer"}}}}}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/secrets:
    parameters: [{$ref: "#/components/parameters/name"}]
    get:
      tags: [vms]
      summary: List the names of the secrets for a VM's checks
      x-role: view
      responses:
        "200": {description: The names. Only an encrypted cluster backup has the values., content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/Problem"}
    post:
      tags: [vms]
      summary: Add or replace a secret
      description: It needs the rights of the console.
      x-role: operate
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/SecretRequest"}}}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
    delete:
      tags: [vms]
      summary: Remove a secret that no check uses
      x-role: operate
      parameters:
        - {name: secret, in: query, required: true, schema: {type: string}}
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
        "200": {description: The VM is starting., content: {application/json: {schema: {$ref: "#/components/schemas/StaleStart"}}}}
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
      summary: Kill the primary of a protected VM, so that its backup takes over
      x-role: operate
      responses:
        "200": {$ref: "#/components/responses/Done"}
        default: {$ref: "#/components/responses/Problem"}
  /v1/vms/{name}/shutdown:
    parameters: [{$ref: "#/components/parameters/name"}]
    post:
      tags: [vms]
      summary: Press the power button, which asks the guest to shut down
      description: Returns when the button has been pressed. The guest has powered off when the VM's `status` ends in `not running`. The request is refused if the guest has no driver for the button.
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
  schemas:
    AddressAgent:
      type: object
      properties:
        address: {type: string, description: a request may leave it out if the VM has only one routed address}
        agent: {type: string, description: "such as ocf:heartbeat:awsvip, or the name of a program in /etc/tandem/address-agents"}
        parameters: {type: object, additionalProperties: {type: string}}
        server_parameters: {type: object, description: "by server, the parameters that differ there", additionalProperties: {type: object, additionalProperties: {type: string}}}
        secrets: {type: object, description: "further parameters, which are encrypted; in an answer their values are empty", additionalProperties: {type: string}}
        timeout_seconds: {type: integer, description: "of one call, at most 600; by default the one that a standard agent advises, or else 120"}
    Problem:
      type: object
      required: [error]
      properties:
        error: {type: string, description: a human-readable message}
        code: {type: string, description: "for programs: no-such-vm, no-such-node, no-such-route and the like, out-of-scope, vm-exists, needs-confirmation, not-yet, filling-failed, task-conflict, deletion-protected, or else the name of the status, such as conflict"}
        role: {$ref: "#/components/schemas/Role"}
    Role: {type: string, enum: [view, operate, admin]}
    Grant:
      type: object
      required: [role, by]
      properties:
        role: {$ref: "#/components/schemas/Role"}
        name: {type: string, description: the name of the token or the host}
        by: {type: string, enum: [socket, certificate, token]}
        expires: {type: string, format: date-time}
        no_console: {type: boolean, description: the token may not see or change the inside of a guest}
        vms: {$ref: "#/components/schemas/ScopeVMs"}
        images: {$ref: "#/components/schemas/ScopeImages"}
    ScopeVMs: {type: array, items: {type: string}, description: "limits the token to the VMs whose names match a pattern, in which * stands for any characters"}
    ScopeImages: {type: array, items: {type: string}, description: "patterns of the images from which a limited token may create VMs, besides those that match vms"}
    Image:
      type: object
      required: [name, host, disk_size]
      properties:
        name: {type: string}
        host: {type: string}
        architecture: {type: string}
        source: {type: string, description: what it was made of}
        disk_size: {type: integer, format: int64, description: in bytes}
        problem: {type: string, description: why it cannot be used}
    Token:
      type: object
      required: [id, name, role, made]
      properties:
        id: {type: string}
        name: {type: string, description: a human-readable name}
        role: {$ref: "#/components/schemas/Role"}
        made: {type: string, format: date-time}
        expires: {type: string, format: date-time}
        no_console: {type: boolean, description: the token may not see or change the inside of a guest}
        vms: {$ref: "#/components/schemas/ScopeVMs"}
        images: {$ref: "#/components/schemas/ScopeImages"}
    TokenRequest:
      type: object
      required: [role]
      properties:
        name: {type: string, description: a human-readable name; the default is the name of the role}
        role: {$ref: "#/components/schemas/Role"}
        expires_in_seconds: {type: integer, format: int64}
        no_console: {type: boolean, description: "forbids an operator to open consoles and screens, record VMs, attach disks from stores, move disks to stores and change the boot order"}
        vms: {$ref: "#/components/schemas/ScopeVMs"}
        images: {$ref: "#/components/schemas/ScopeImages"}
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
        vms: {$ref: "#/components/schemas/ScopeVMs"}
        images: {$ref: "#/components/schemas/ScopeImages"}
        token: {type: string, description: "the token itself, which is shown only once"}
    Task:
      type: object
      required: [id, kind, text, host, role, began, state]
      properties:
        id: {type: string}
        kind: {type: string, description: "create, clone, restore, move, snapshot, snapshot-copy, disk-move, disk-copy, disk-verify, evacuate, fence-test, rewind, archive-verify, archive-fetch, put-back, snapshot-export, file-copy, cluster-shutdown or cluster-start; more may be added"}
        vm: {type: string}
        of: {type: string, description: the VM that it is made from}
        text: {type: string, description: "what was asked for, for people"}
        host: {type: string, description: whose daemon does it}
        by: {type: string, description: who asked; absent if the cluster began it by itself}
        role: {type: string, enum: [operate, admin], description: that is needed to cancel it}
        began: {type: string, format: date-time}
        state: {type: string, enum: [running, undoing, done, failed, cancelled]}
        phase: {type: string, description: "the present phase, or the last one"}
        doing: {type: string, description: "the phase, for people"}
        done_bytes: {type: integer, format: int64, description: of the phase}
        total_bytes: {type: integer, format: int64}
        seconds_left: {type: integer, description: "of the phase, estimated"}
        committed: {type: boolean, description: it can no longer be cancelled}
        cancelled_by: {type: string}
        ended: {type: string, format: date-time}
        error: {type: string}
        warnings: {type: array, items: {type: string}}
        result: {type: object, description: "the snapshot, the run of a disk-verify, or the time, checks, resumes and started of a rewind or an archive-verify"}
    Info:
      type: object
      required: [name, cluster, etcd_voters, etcd_voters_heard, conditions]
      properties:
        name: {type: string, description: the host's name; empty if the host is not in a cluster yet}
        cluster: {type: string}
        tasks: {type: array, items: {$ref: "#/components/schemas/Task"}, description: those that have not ended}
        trouble: {type: string, description: why the daemon cannot read the cluster's state}
        two_servers: {type: boolean, description: "the cluster has a tie-breaker and no witness, so its VMs are paired at best"}
        etcd_voters: {type: integer, description: 0 for an external etcd}
        etcd_voters_heard: {type: integer, description: 0 for an external etcd}
        conditions: {type: [array, "null"], items: {$ref: "#/components/schemas/Condition"}, description: "those that are about no single VM, the worst first"}
        health: {type: array, items: {$ref: "#/components/schemas/Component"}, description: "the health of the nodes, stores and switches"}
        advice:
          type: object
          description: what to do first, if a VM is down or this host has no quorum
          required: [text]
          properties:
            down: {type: array, items: {type: string}, description: "the VMs that should run, and serve no client as far as this host can see"}
            text: {type: string}
            command: {type: string, description: which the text leads up to}
    DeadRequest:
      type: object
      required: ["off"]
      properties:
        "off": {type: array, items: {type: string}, description: names of the machines that are off}
        dry_run: {type: boolean, description: "only check the request, and say what would happen"}
        accept_risk: {type: boolean, description: needed if the answer to a dry run has a risk}
        from_stale: {type: boolean, description: also start the VMs whose fate is stale}
        stale_vms: {type: array, items: {type: string}, description: limits from_stale to these VMs}
    Rescue:
      type: object
      required: [vms]
      properties:
        quorum: {type: boolean, description: this server did not have to become the only voter}
        unconfirmed: {type: array, items: {type: string}, description: silent machines that must be confirmed within ten minutes}
        stale: {type: array, items: {type: object}, description: as for /v1/cluster/continue}
        risk: {type: string, description: what happens if a machine is not really off}
        vms:
          type: [array, "null"]
          items:
            type: object
            required: [vm, fate, text]
            properties:
              vm: {type: string}
              fate: {type: string, enum: [runs, continues, restarts, stale, waits]}
              host: {type: string, description: on which it continues}
              text: {type: string, description: its fate and what could be lost}
    ClusterOptions:
      type: object
      properties:
        tie_breaker: {type: boolean, description: the primaries of two servers may continue alone while there is no witness}
        metered_witness: {type: boolean, description: "the witness gets less traffic, and elections take longer"}
    InitRequest:
      type: object
      required: [name, address]
      properties:
        name: {type: string}
        address: {type: string, description: IP address that the other hosts can reach}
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
        join: {type: string, description: "HOST:PORT at which this node accepts joining hosts"}
        domain: {type: string, description: failure domain}
        labels: {type: array, items: {type: string}}
        witness: {type: boolean, description: the node votes in etcd and runs no VMs}
        machine_key: {type: string, description: the public key that the machine keeps through all rotations}
        member: {type: integer, description: the node's member ID in the embedded etcd}
        joined: {type: string, format: date-time}
        evacuation: {type: string, enum: ["", evacuate, force]}
        cordoned: {type: boolean, description: the host gets no new copies}
        dead: {type: string, description: set when an operator has confirmed that the host is off}
        reboot:
          type: object
          description: present during a planned reboot, for at most 15 minutes after the machine's return
          properties:
            since: {type: string, format: date-time}
            boot: {type: string, description: absent once the machine is back}
        state: {type: string, enum: [up, down, dead, witness]}
        health: {type: string, enum: [up, degraded, down, unknown], description: reported for witnesses too}
        cpus: {type: integer}
        memory: {type: integer, format: int64, description: bytes offered to VMs}
        memory_left: {type: integer, format: int64}
        primaries: {type: integer}
        backups: {type: integer}
        self: {type: boolean, description: this node answered the request}
        etcd: {type: string, enum: [voter, spare]}
        program: {type: string, description: version of its daemon}
        flush_seconds: {type: number, description: how long a flush of its etcd member has lately taken}
        release: {type: integer, description: "7 for release 0.7, and so on; absent for 0.6 and earlier"}
        maintenance: {type: string, enum: [entering, ready], description: "of a host that is being evacuated; ready means safe to switch off"}
        entrances: {type: array, items: {type: object}, description: "of a host that is being evacuated: the vm and address of each routed address that may still arrive through it"}
        links: {type: array, items: {type: string}, description: "HOST:PORT at which its daemon answers probes, on one network or two"}
        machine_versions: {type: array, items: {type: integer}, description: machine versions that the host can run}
        disk_size: {type: integer, format: int64, description: bytes of the file system for replicated disks}
        disk_free: {type: integer, format: int64}
        certificate:
          type: object
          description: the certificate that the host presents to other hosts; digests are SHA-256
          properties:
            key: {type: string, description: digest of its public key}
            issuer: {type: string, description: digest of its CA's certificate}
            trusts: {type: string, description: digest of the CAs that the host's etcd trusts}
            until: {type: integer, description: Unix time}
            renew: {type: integer, description: Unix time from which the host tries to renew it}
    Certificate:
      type: object
      required: [until, state]
      properties:
        name: {type: string, description: the host's name; absent for the CA}
        until: {type: string, format: date-time}
        state: {type: string, description: a human-readable description}
        rotating: {type: boolean, description: a new CA is replacing the previous one}
    ShutdownRequest:
      type: object
      properties:
        timeout_seconds: {type: integer, maximum: 3600, description: "for each guest, after which it is powered off; the default is 120"}
        move_timeout_seconds: {type: integer, maximum: 3600, description: "before a reboot, for all moves; the default is 120"}
    VMOutcome:
      type: object
      required: [vm, outcome]
      properties:
        vm: {type: string}
        outcome: {type: string, enum: [shut down, powered off, moved, fails over, still running]}
        error: {type: string}
    NodeChange:
      type: object
      properties:
        evacuation: {type: string, enum: ["", evacuate, force]}
        cordoned: {type: boolean}
        dead: {type: boolean, description: confirms that an unreachable host is off}
        accept_risk: {type: boolean, description: needed with dead if that host holds a tie-breaker}
    Copy:
      type: object
      required: [node, state]
      properties:
        node: {type: string}
        state: {type: string, enum: [starting, running, cloning, syncing, protected, lost, dead, powered off]}
        address: {type: string}
        program: {type: string, description: the copy's tandem version; an upgrade does not change running copies}
        machine_version: {type: integer, description: "version of the virtual hardware, which is the same for both copies"}
    VM:
      type: object
      required: [name, revision, power, asked, ft, made, spec, protected, status, epoch, backups_ready, backups_wanted, conditions]
      properties:
        name: {type: string}
        revision: {type: integer, format: int64}
        power: {type: boolean, description: the VM should run}
        asked: {type: integer, format: int64}
        asked_by_cluster: {type: integer, format: int64, description: equals asked if tandem itself has asked for the start}
        requests: {type: array, items: {type: string}, description: digests of the latest requests that had an Idempotency-Key}
        told: {type: integer, format: int64, description: Unix time of the last request to start or protect the VM}
        deleted: {type: boolean, description: the VM is being deleted}
        ft: {type: boolean, description: the VM should have a backup}
        made: {type: string, format: date-time}
        move: {$ref: "#/components/schemas/Move"}
        spec: {$ref: "#/components/schemas/Spec"}
        protected: {type: boolean}
        status: {type: string, description: "`protected`, or `not protected: ` and the reason"}
        detail: {type: string}
        epoch: {type: integer, format: int64}
        primary: {$ref: "#/components/schemas/Copy"}
        backup: {$ref: "#/components/schemas/Copy"}
        more_backups: {type: array, items: {$ref: "#/components/schemas/Copy"}, description: the backups after the first}
        backups_ready: {type: integer, description: backups that could take over}
        backups_wanted: {type: integer, description: "backups that the VM should have; 0 without FT"}
        next: {$ref: "#/components/schemas/Copy"}
        failures: {type: integer}
        guest_address: {type: string, format: ipv4, description: the address that the guest was seen to use; absent until the guest has sent a packet}
        guest_frozen: {type: boolean, description: The guest's file systems may still be frozen after a snapshot.}
        agent: {$ref: "#/components/schemas/GuestInfo"}
        running: {$ref: "#/components/schemas/Size"}
        template: {type: boolean, description: the VM stays off and serves as the source of clones}
        filling: {$ref: "#/components/schemas/Filling"}
        schedule: {$ref: "#/components/schemas/Schedule"}
        conditions: {type: [array, "null"], items: {$ref: "#/components/schemas/Condition"}, description: "the worst first; the status and both answers follow from them"}
        guest_answers: {$ref: "#/components/schemas/Answer"}
        failover_seconds: {type: number, description: "how long a failover after a power cut would take now; absent until that has been measured"}
        failover_works: {$ref: "#/components/schemas/Answer"}
        survives: {type: string, description: which failures of a server the VM would survive now}
        paired: {type: boolean, description: "it is protected, or lacks only the witness that its cluster of two does not have"}
        health: {type: array, items: {$ref: "#/components/schemas/Component"}, description: what the VM depends on}
        single_points: {type: array, items: {$ref: "#/components/schemas/SinglePoint"}, description: machines whose loss would stop the VM}
        disk_copies: {type: array, items: {$ref: "#/components/schemas/DiskCopy"}, description: each host's copies of the VM's replicated disks}
        detached: {type: array, items: {$ref: "#/components/schemas/DetachedDisk"}}
        generation_id: {type: string, description: The VM generation ID that the guest gets at each start. The default is its UUID.}
        hardware_changes:
          type: array
          description: the latest changes of disks, discs, links and the memory target; the last one is pending unless it is done or has an error
          items:
            type: object
            properties:
              id: {type: string}
              kind: {type: string, enum: [attach, detach, resize, disc, link, memory]}
              host: {type: string, description: that took the request}
              by: {type: string}
              request: {type: string}
              slot: {type: integer, description: "of a disk, or the number of a CD-ROM drive or a network card"}
              disk: {type: string}
              bytes: {type: integer, format: int64}
              new: {type: boolean}
              returned: {type: boolean}
              file: {type: string}
              sum: {type: string}
              down: {type: boolean}
              done: {type: boolean}
              error: {type: string, description: why it was given up}
        disk_changes: {type: array, items: {$ref: "#/components/schemas/DiskChange"}, description: "the latest changes, the oldest first"}
        verification: {$ref: "#/components/schemas/Verification"}
        archive: {$ref: "#/components/schemas/ArchiveStatus"}
    VerifyRequest:
      type: object
      properties:
        rate: {type: integer, format: int64, description: "bytes a second on each host; default: that of the schedule"}
        use: {type: string, description: the host whose copy is right where the checksums can't tell}
    VerifyScheduleRequest:
      type: object
      required: [every_seconds]
      properties:
        every_seconds: {type: integer, format: int64, description: 0 for never}
        rate: {type: integer, format: int64, description: bytes a second on each host}
    Verification:
      type: object
      required: [every_seconds, rate]
      properties:
        every_seconds: {type: integer, format: int64, description: 0 for never}
        rate: {type: integer, format: int64, description: bytes a second on each host}
        is_default: {type: boolean, description: nobody has changed the schedule}
        next: {type: string, format: date-time}
        newest: {$ref: "#/components/schemas/VerifyRun"}
        completed: {$ref: "#/components/schemas/VerifyRun"}
    VerifyRun:
      type: object
      description: One comparison of all copies. A sector has 512 bytes.
      required: [owner, number, done, total, copies]
      properties:
        owner: {type: string, description: the token of the primary that does it}
        number: {type: integer, format: int64, description: counts the runs of that primary}
        running: {type: boolean}
        ended: {type: string, format: date-time}
        error: {type: string, description: why it was aborted}
        done: {type: integer, format: int64, description: bytes}
        total: {type: integer, format: int64, description: bytes}
        copies: {type: integer}
        repaired_sectors: {type: object, additionalProperties: {type: integer, format: int64}, description: by host}
        unresolved_sectors: {type: integer, format: int64, description: "damaged or different, and not repaired"}
        first_unresolved_slot: {type: integer}
        first_unresolved_byte: {type: integer, format: int64}
    DiskChange:
      type: object
      description: A disk was attached, detached or moved. A restore finds the disks of a snapshot by these records.
      required: [at, slot]
      properties:
        at: {type: string, format: date-time}
        slot: {type: integer}
        old: {type: string, description: the address before; absent if the disk was attached}
        new: {type: string, description: the address afterwards; absent if the disk was detached}
        returned: {type: boolean, description: the attached disk had been detached from this VM}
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
        hosts: {type: array, items: {type: string}, description: the hosts whose copies were current when the disk was detached}
    ReplicatedFile:
      type: object
      description: One host's copy of one replicated disk.
      required: [disk, vm, host, path, size, used, state]
      properties:
        disk: {type: string, description: "replicated:ID"}
        vm: {type: string, description: the VM that has or had the disk}
        slot: {type: integer, description: if it is attached}
        host: {type: string}
        path: {type: string}
        size: {type: integer, format: int64, description: bytes}
        used: {type: integer, format: int64, description: bytes that the sparse file takes}
        state: {type: string, enum: [current, following, synchronizing, stale, incomplete, in use, detached, unused, set aside, deleting]}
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
        loss: {type: string, description: a human-readable description of what is lost}
    Component:
      type: object
      description: Something that VMs depend on, and its state.
      required: [kind, name, state]
      properties:
        kind: {type: string, enum: [host, witness, etcd, store, switch, link, bridge, uplink, drive, disk, service, guest, tap, address], description: the last four are listed only while they have failed}
        name: {type: string, description: "a node's name, HOST:PORT of a store or switch, BRIDGE on HOST, for ADDRESS on HOST of an uplink, VM/SLOT of a disk, or a guest's VM; empty for etcd"}
        machine: {type: string, description: "the machine that runs a store or switch: a node's name, or else an address"}
        host: {type: string, description: "the host that has it, if every host has one of its own"}
        state: {type: string, enum: [up, degraded, down, unknown]}
        since: {type: string, format: date-time, description: "when it failed or recovered, if that is known"}
        detail: {type: string, description: what is wrong}
        cause: {type: string, description: kind and name of another component whose failure explains this one}
    Condition:
      type: object
      required: [id, kind, severity, summary]
      properties:
        id: {type: string, description: "its kind, VM and subject, joined by colons"}
        kind: {type: string, description: tandem explain lists the kinds}
        vm: {type: string}
        subject: {type: string, description: "such as a host, an address or a check"}
        severity: {type: string, enum: [info, warning, critical, unknown]}
        since: {type: string, format: date-time, description: absent in its first second or so}
        summary: {type: string, description: one short line}
        evidence: {type: string}
        remedy: {type: string}
        host: {type: string, description: if it concerns only the copy on one host}
        component: {type: string, description: kind and name of the component that has failed}
        cause: {type: string, description: kind and name of another component whose failure explains it}
        muted: {$ref: "#/components/schemas/Mute"}
    AuditEntry:
      type: object
      required: [id, time, kind, host, by, from, request, status]
      properties:
        id: {type: string}
        time: {type: string, format: date-time}
        kind: {type: string, enum: [change, look, login, refusal]}
        host: {type: string, description: the machine that got the request}
        by: {type: string, description: "a user, a token, a host's certificate, or anonymous"}
        from: {type: string, description: "an IP address, or socket"}
        request: {type: string, description: "the method, the path, and the arguments that can't be secrets"}
        vm: {type: string}
        status: {type: integer, description: "that of the answer, or 0 if there has been none"}
        omitted: {type: integer, description: how many earlier requests of this kind and sender were only counted}
    Mute:
      type: object
      required: [condition, reason]
      properties:
        condition: {type: string, description: its ID}
        reason: {type: string}
        by: {type: string, description: the name of a token}
        until: {type: string, format: date-time, description: absent if it lasts until the condition ends}
        warning: {type: string, description: "only in the answer to a request: why the mute may match nothing"}
    SecretRequest:
      type: object
      required: [name, value]
      properties:
        name: {type: string}
        value: {type: string, description: one line of at most 1024 bytes}
    MuteRequest:
      type: object
      required: [reason]
      properties:
        reason: {type: string, maxLength: 200}
        seconds: {type: integer, format: int64, description: "at most a year; 0 for until the condition ends"}
    Answer:
      type: object
      description: Whether a guest answers, or whether a failover would work now.
      required: [verdict]
      properties:
        verdict: {type: string, enum: ["yes", "no", unknown]}
        detail: {type: string}
        checked: {type: string, format: date-time, description: "of a yes: the time of the oldest evidence that it rests on"}
        evidence: {type: array, items: {$ref: "#/components/schemas/Observation"}}
        doubt: {type: string, enum: [starting, pending, guest, unasked, no-address, unrehearsed, port, address, duplicate, path, takeover], description: why it is unknown; the first three end by themselves}
        accepted: {type: boolean, description: an operator has accepted the doubt}
        served: {type: object, additionalProperties: {type: string, format: date-time}, description: "of a failover: when the guest was last reached while it ran on each backup's host"}
    Observation:
      type: object
      description: The current result of one test on one host.
      required: [test, host, result]
      properties:
        test: {type: string, enum: [frames, disk, arbiter, link, address, ping, port, check, unique, neighbour, full-size, guest-mac, broadcasts, witness]}
        vlan: {type: integer, description: that the guest tags its frames with}
        host: {type: string}
        card: {type: integer, description: the number of the VM's network card}
        check: {type: string, description: the name of a check}
        result: {type: string, enum: [pending, passed, failed, ignored, impossible], description: a test that has never been answered is ignored}
        detail: {type: string, description: "why it fails, or the other machine that has answered"}
        passed: {type: string, format: date-time, description: when it last passed}
    SinglePoint:
      type: object
      required: [machine, roles]
      properties:
        machine: {type: string, description: "a node's name, an address, or a shared device"}
        roles: {type: array, items: {type: string}, description: the things on that machine that the VM needs}
        temporary: {type: boolean, description: "the cluster will remove this dependency automatically, by making a second copy of the disks"}
    Filling:
      type: object
      description: Progress of filling a VM's disks from an image, another VM or a snapshot. The VM cannot start until the disks are complete.
      required: [from, node, size, done]
      properties:
        from: {type: string}
        node: {type: string, description: the node that fills the disks}
        size: {type: integer, format: int64, description: bytes}
        done: {type: integer, format: int64}
        over: {type: string, description: why filling failed; the disks are then incomplete unless they are intact}
        intact: {type: boolean, description: "a restore has overwritten nothing so far; if it has failed, the VM can run with its old data"}
    Schedule:
      type: object
      description: A schedule of automatic snapshots.
      required: [every_seconds, keep, next]
      properties:
        every_seconds: {type: integer, format: int64}
        keep: {type: integer, description: how many of the newest scheduled snapshots are kept}
        next: {type: string, format: date-time}
        taken: {type: array, items: {type: string}, description: "names of the existing scheduled snapshots, the oldest first"}
        trouble: {type: string, description: why the last scheduled snapshot failed}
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
        name: {type: string, description: the name of the new VM}
        disks: {type: array, items: {type: string}, description: "nbd:// addresses of the disks to create; by default they are created in the same stores as the original's"}
        snapshot: {type: string, description: the snapshot whose disks the clone gets; by default it gets the disks as they are now}
        start: {type: boolean, description: start the clone when its disks are complete}
        ft: {type: boolean, description: the default is the original VM's setting}
        networks: {type: array, items: {type: string}, description: "the clone's network cards; by default it gets new cards on the original's networks"}
        append: {type: string, description: "the clone's kernel command line; by default that of the original, without a fixed address"}
    ArchiveRequest:
      type: object
      required: [address]
      properties:
        name: {type: string, description: "without it, the archive must exist, and gets the name that it was created with"}
        address: {type: string, description: "s3://BUCKET/PREFIX[?endpoint=URL][&region=NAME], or the absolute path of a directory"}
        access_key: {type: string}
        secret_key: {type: string}
        key: {type: string, description: "that encrypts the archive; giving it confirms it. The default is a new one"}
        append_only: {type: boolean, description: the cluster never deletes from it}
        proxy: {type: string, description: "a URL, or none; empty for that of each daemon's environment. If this or one of the next four is absent, it stays as it is"}
        ca: {type: string, description: "certificates in PEM, which are trusted beside the system's"}
        upload_rate: {type: integer, format: int64, description: "bytes a second of each server; 0 is no limit"}
        download_rate: {type: integer, format: int64, description: "bytes a second of each restore or verification; 0 is no limit"}
        interval_seconds: {type: integer, format: int64, description: "between two uploads of a busy VM's log, from 1 to 60"}
        as_of: {type: string, format: date-time, description: "without a name: check the key against the bucket as it was then"}
    Archive:
      type: object
      required: [name, key_confirmed]
      properties:
        name: {type: string}
        address: {type: string, description: not shown to a limited token}
        append_only: {type: boolean}
        key_confirmed: {type: boolean}
        vms: {type: array, items: {type: string}, description: that write to it}
        key: {type: string}
        proxy: {type: string, description: "without its password; not shown to a limited token"}
        private_ca: {type: boolean}
        upload_rate: {type: integer, format: int64}
        download_rate: {type: integer, format: int64}
        interval_seconds: {type: integer, format: int64}
        warnings: {type: array, items: {type: string}, description: only in the answer to a request that adds it}
    ArchiveStatus:
      type: object
      required: [name, key_confirmed]
      properties:
        name: {type: string}
        saved: {type: string, format: date-time, description: "the latest moment that can be restored; absent while the VM is off"}
        base: {type: string, format: date-time, description: when the newest base was taken}
        copied: {type: integer, format: int64, description: bytes of the base that is being taken}
        behind: {type: boolean, description: by more than a minute}
        trouble: {type: string}
        key_confirmed: {type: boolean}
        verified: {type: string, format: date-time, description: when a restore was last rehearsed}
        verify_error: {type: string, description: why that failed}
        proven: {type: string, format: date-time, description: "when the primary's host last read back what a restore would find"}
        risks: {type: array, items: {$ref: "#/components/schemas/ArchiveRisk"}}
        traffic: {$ref: "#/components/schemas/ArchiveTraffic"}
    ArchiveRisk:
      type: object
      required: [kind, text]
      properties:
        kind: {type: string, enum: [damage, second-writer, wrong-clock, unready-host, lost-moments]}
        text: {type: string}
    ArchiveTraffic:
      type: object
      description: What the primary's host has asked of the storage for a VM, apart from restores and verifications.
      required: [since, puts, gets, lists, uploaded_bytes, downloaded_bytes]
      properties:
        since: {type: string, format: date-time}
        puts: {type: integer, format: int64}
        gets: {type: integer, format: int64}
        lists: {type: integer, format: int64}
        uploaded_bytes: {type: integer, format: int64}
        downloaded_bytes: {type: integer, format: int64}
    Timeline:
      type: object
      required: [vm, archive, stretches]
      properties:
        vm: {type: string}
        archive: {type: string}
        stretches: {type: array, items: {$ref: "#/components/schemas/Stretch"}, description: "the oldest first, with a gap between any two of a branch"}
        branches: {type: array, items: {$ref: "#/components/schemas/Branch"}}
        objects: {type: integer, format: int64}
        bytes: {type: integer, format: int64, description: "that the objects take, without old versions"}
    Branch:
      type: object
      description: The part of a history that one VM of one cluster has written. Release 0.5.0 did not record which.
      required: [id]
      properties:
        id: {type: string}
        own: {type: boolean, description: it is of the VM that this cluster has now}
        cluster: {type: string}
        hosts: {type: array, items: {type: string}}
        created: {type: string, format: date-time, description: when the VM was created}
    Stretch:
      type: object
      description: Every moment of it can be restored.
      required: [from, until, bases]
      properties:
        from: {type: string, format: date-time}
        until: {type: string, format: date-time}
        bases: {type: integer}
        branch: {type: string}
        continues: {$ref: "#/components/schemas/Moment"}
    Moment:
      type: object
      properties:
        archive: {type: string, description: "the default is the VM's archive, or else the only one"}
        time: {type: string, format: date-time, description: the default is the latest}
        branch: {type: string, description: needed where several branches have the time}
        as_of: {type: string, format: date-time, description: read the bucket as it was then}
    PutBackRequest:
      type: object
      required: [path, time]
      properties:
        archive: {type: string, description: "the default is the VM's archive"}
        time: {type: string, format: date-time}
        branch: {type: string, description: needed where several branches have the time}
        as_of: {type: string, format: date-time, description: read the bucket as it was then}
        path: {type: string, description: "absolute, and spelled as in a listing"}
        remove_added: {type: boolean, description: remove the files that did not exist then}
        force: {type: boolean, description: also replace and remove files that are open for writing}
        dry_run: {type: boolean}
    PutBackReport:
      type: object
      description: The task's result has the first five fields.
      properties:
        time: {type: string, format: date-time}
        undo: {type: string, format: date-time, description: "the moment before the first write, if there was one"}
        restore: {type: integer, description: paths that were changed or deleted since}
        added: {type: integer, description: paths that were added since}
        bytes: {type: integer, description: of the files that have to be written}
        path: {type: string, description: "where the symbolic links of the request's path have led"}
        paths:
          type: array
          description: the first 10000 paths that differ
          items:
            type: object
            properties:
              path: {type: string}
              action: {type: string, enum: [restore, remove, keep]}
              why: {type: array, items: {type: string, enum: [added, deleted, type, content, mode, owner, attributes, time]}}
        warnings: {type: array, items: {type: string}}
        error: {type: string}
    RewindRequest:
      type: object
      properties:
        archive: {type: string, description: "the default is the VM's archive, or else the only one"}
        time: {type: string, format: date-time, description: the default is the latest}
        branch: {type: string, description: needed where several branches have the time}
        as_of: {type: string, format: date-time, description: read the bucket as it was then}
        as: {type: string, description: "the name of a new VM. Under its old name it gets its old definition; under another it has no network, backup or archive. Without it, the VM itself is rewound"}
        "yes": {type: boolean, description: "to rewind the VM itself, or to start one whose original still writes to the archive"}
        boot: {type: boolean, description: "from its disks, instead of continuing with its memory"}
        start: {type: boolean}
        disks: {type: array, items: {type: string}, description: "to be made for a new VM, in order; the default is replicated disks"}
        networks: {type: array, items: {type: string}, description: of a new VM}
        ft: {type: boolean, description: of a new VM}
        other_disks: {type: string, enum: [keep, overwrite], description: "for the VM itself, as in RestoreSnapshotRequest"}
        discard_present: {type: boolean, description: rewind the VM itself although its archive lacks its present state}
        rewrite_disks: {type: boolean, description: "write every block of its disks, because they may be damaged"}
    GuestListing:
      type: object
      required: [time, path, type, files]
      properties:
        time: {type: string, format: date-time}
        path: {type: string, description: without symbolic links}
        type: {type: string, description: "of the path; unless it is a directory, it is the only file"}
        files: {type: array, items: {$ref: "#/components/schemas/GuestFile"}}
        warnings: {type: array, items: {type: string}}
    GuestFile:
      type: object
      required: [name, size, mode, uid, gid, links]
      properties:
        name: {type: string, description: 'A backslash is doubled, and what is not printable UTF-8 is escaped as in Go, such as M\xfcller.'}
        type: {type: string, enum: [file, directory, symlink, fifo, socket, char-device, block-device]}
        size: {type: integer, format: int64}
        mode: {type: string, description: "octal, such as 0644"}
        uid: {type: integer, format: int64}
        gid: {type: integer, format: int64}
        owner: {type: string, description: "by the guest's /etc/passwd"}
        group: {type: string}
        links: {type: integer, format: int64}
        modified: {type: string, format: date-time}
        accessed: {type: string, format: date-time}
        changed: {type: string, format: date-time}
        target: {type: string, description: of a symbolic link}
        major: {type: integer, description: of a device}
        minor: {type: integer}
        warning: {type: string, description: why the guest may have seen something else here}
        error: {type: string, description: why it can't be read}
    FileVersion:
      type: object
      required: [time, state, size]
      properties:
        time: {type: string, format: date-time}
        state: {type: string, enum: [present, absent, created, changed, deleted, unreadable]}
        cut: {type: boolean, description: The history before this first one was not searched.}
        after_gap: {type: boolean, description: It came about at a time that the archive lacks.}
        directory: {type: boolean}
        size: {type: integer}
        sha256: {type: string, description: "Of the content, or of a directory's names."}
    ArchiveJob:
      type: object
      required: [id, vm, time, phase, checks]
      properties:
        id: {type: string}
        vm: {type: string, description: that is made or verified}
        time: {type: string, format: date-time}
        phase: {type: string, enum: [waiting, reading, replaying, filling, done, failed]}
        done_bytes: {type: integer, format: int64, description: of this phase}
        total_bytes: {type: integer, format: int64}
        checks: {type: integer, description: hashes of the log that the replay has found equal}
        resumes: {type: boolean, description: the VM has its memory}
        started: {type: boolean}
        unread: {type: boolean, description: the blocks that the guest has not changed were neither read nor written}
        warnings: {type: array, items: {type: string}}
        error: {type: string}
    RestoreSnapshotRequest:
      type: object
      properties:
        stop: {type: boolean, description: power the VM off immediately if it is running}
        start: {type: boolean, description: "start the VM afterwards, even if it was off"}
        resume: {type: boolean, description: "start the VM with the snapshot's memory, so that it resumes its programs instead of booting"}
        other_disks: {type: string, enum: [keep, overwrite], description: "what to do with a drive that no longer holds the snapshot's disk; without it, such a restore is refused"}
    GuestInfo:
      type: object
      description: What the guest agent says, up to half a minute ago. A guest can say anything here.
      properties:
        host_name: {type: string}
        system: {type: string}
        kernel: {type: string}
        addresses: {type: array, items: {type: string}, description: IPv4 and IPv6 with their prefix lengths}
        file_systems: {type: array, items: {$ref: "#/components/schemas/GuestFileSystem"}}
    GuestFileSystem:
      type: object
      required: [mount_point, type, total_bytes, free_bytes]
      properties:
        mount_point: {type: string}
        type: {type: string}
        total_bytes: {type: integer, format: int64}
        free_bytes: {type: integer, format: int64}
    Size:
      type: object
      description: The size that a running VM still has, if its spec was changed after it started.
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
        from: {type: string}
        since: {type: integer, format: int64, description: Unix time}
        done: {type: boolean}
        over: {type: string, description: why the move was abandoned}
    Spec:
      type: object
      required: [cpus, memory]
      properties:
        image: {type: string, description: "name of an image, or the path of its directory, on any one host"}
        pins:
          type: object
          readOnly: true
          description: SHA-256 of the files that the VM boots, in hex. Without pins each host boots its own files of these names.
          properties:
            image: {type: string, description: hash of the image's manifest}
            kernel: {type: string}
            initrd: {type: string}
            firmware: {type: string}
            cdrom: {type: string, description: hash of the ISO image in the CD-ROM drive}
            second_cdrom: {type: string, description: the same for the second drive}
            seed: {type: string, description: hash of the cloud-init seed disk}
            disk_host: {type: string, description: the host that had the image's disk}
            disk_size: {type: integer, format: int64, description: bytes}
            disk_used: {type: integer, format: int64, description: bytes that are not holes}
            slow_boot: {type: boolean, description: the image's first boot may take minutes}
            more_disks: {type: array, items: {type: integer, format: int64}, description: bytes of the image's further disks; 0 for none}
        arch: {type: string, enum: ["", amd64], description: the guest's architecture; empty for riscv64. Hosts that cannot translate it are not chosen}
        cdrom: {type: string, description: "absolute path of the ISO image in the CD-ROM drive, or the word empty for a drive without a disc. Without this field the VM has no drive"}
        second_cdrom: {type: string, description: "like cdrom, for a second drive"}
        rtc: {type: string, description: "time zone of an x86-64 guest's hardware clock: utc, which is the default, local for that of the host on which it starts, or a name such as Europe/Berlin"}
        serial_number: {type: string, maxLength: 64, description: serial number in an x86-64 guest's SMBIOS tables}
        boot_order: {type: string, description: "disk, cdrom and network, separated by commas, in the order that the firmware tries them. The default is disk,cdrom"}
        avx512: {type: boolean, description: gives an x86-64 guest AVX-512; hosts without AVX-512 are not chosen}
        ignore_msrs: {type: boolean, description: an x86-64 guest reads zeros from MSRs that its vCPUs lack and its writes to them are ignored}
        kernel: {type: string}
        initrd: {type: string}
        append: {type: string}
        firmware: {type: string, description: "`uefi` or `bios` for an x86-64 guest, or the path of a firmware file"}
        uuid: {type: string, description: The UUID in the SMBIOS tables of an x86-64 guest. By default it is derived from the VM's name and creation time.}
        cpus: {type: integer}
        memory: {type: integer, format: int64, description: bytes}
        memory_target: {type: integer, format: int64, description: bytes of memory that the guest is asked to use (ballooning); 0 for all}
        disks: {type: array, items: {type: string}, description: "replicated (which becomes replicated:ID), nbd:// or nbds:// addresses, block:DEVICE, or `empty` for an empty drive"}
        disk_sizes: {type: array, items: {type: integer, format: int64}}
        network: {type: string, description: "The first network card: route:ADDRESS[,ADDRESS], switch:ADDRESS, tap:NAME[,bridge=BRIDGE][,mtu=BYTES] or none, with an optional ,mac=ADDRESS and ,vlan=ID."}
        more_networks: {type: array, items: {type: string}, description: "The further network cards, written like network."}
        service_port: {type: integer, description: TCP port of the guest to monitor; samples report whether it accepts connections}
        service_address: {type: string, description: the IP address that clients use}
        checks: {type: array, items: {type: string}, description: as for --check}
        check_commands: {type: array, items: {type: string}, description: as for --check-command}
        on_check_failure: {type: string, enum: [report, reboot]}
        start_timeout: {type: string, description: "how long the guest's services may take to start before a failing check resets it; the default is 30m"}
        on_poweroff: {type: string, enum: [report, start]}
        terminal: {type: string, enum: [uart, virtio]}
        engine: {type: string, enum: [interpreter, jit, kvm], description: A change from or to kvm needs the VM to be off.}
        cpu_model: {type: string, description: "On KVM, the processor that the guest sees. The default is what the hosts share when the VM boots."}
        max_delay: {type: string, description: "On KVM, how long an output may wait for others to share its checkpoint, 0s to 1s."}
        archive: {type: string, description: "the name of the archive that keeps the VM's history, or none"}
        archive_keep: {type: string, description: "how long it keeps every second; the default is 168h"}
        archive_daily: {type: string, description: "how long it keeps one moment of each day; the default is 720h, and 0s keeps none"}
        archive_verify: {type: string, description: "how often a restore is rehearsed; the default is 168h, and 0s is never"}
        failover_time: {type: string, description: "how long a failover may take; it chooses timeout and max_lag"}
        host_cpus: {type: string, description: "the CPUs of each host on which the copies run, such as 2-3"}
        timeout: {type: string, description: detection timeout}
        hang_timeout: {type: string, description: "how long the primary's disk may hang before the VM fails over, 2s to 1h"}
        max_lag: {type: string, description: "greatest execution lag, 20ms to 5s"}
        mmu: {type: string, enum: [sv39, sv48, sv57], description: Largest address translation mode of a RISC-V guest.}
        code_cache: {type: integer, format: int64, description: Bytes of memory for translated code.}
        guest_agent: {type: boolean, description: Whether the VM has a port for QEMU's guest agent. The default is true.}
        guest_freeze: {type: boolean, description: Whether the guest agent freezes the file systems for a snapshot. The default is true.}
        host_mmu: {type: boolean, description: Whether an x86-64 guest may use the host's MMU. The default is true.}
        on_divergence: {type: string, enum: [restart, continue], description: What a diverged backup does if the primary is lost.}
        on_crash: {type: string, enum: [report, reset], description: "What happens if the guest's kernel panics or its watchdog expires. A new VM gets reset; in an existing one, none means report."}
        disk_error: {type: string, enum: [report, stop], description: What happens if a disk fails or is full.}
        clone_rate: {type: integer, format: int64, description: Limit in bytes per second for copying the VM to a new backup.}
        backups: {type: integer, minimum: 1, maximum: 2, description: Number of backups of a VM with FT. The default is 1.}
        deletion_protection: {type: boolean, description: "The VM and its detached disks are not deleted, and it is not rewound or restored in place. Changing this needs the role admin."}
        start_order: {type: integer, minimum: -1000, maximum: 1000, description: "After a shutdown of the cluster, VMs with lower numbers start first."}
        host: {type: string, description: the host on which the VM should preferably start}
        labels: {type: array, items: {type: string}}
        groups: {type: array, items: {type: string}, description: anti-affinity}
        spread: {type: string, enum: [prefer, require]}
    Backup:
      type: object
      required: [version, made, cluster, epochs, vms, tokens]
      properties:
        version: {type: integer}
        made: {type: string, format: date-time}
        cluster: {type: string, description: the cluster that the backup was taken from}
        epochs: {type: object, additionalProperties: {type: integer, format: int64}, description: by VM}
        vms: {type: array, items: {type: object}, description: the definition of each VM}
        tokens: {type: array, items: {type: object}, description: "the API tokens, with the hashes of their secrets"}
        schedules: {type: object, additionalProperties: {$ref: "#/components/schemas/Schedule"}, description: by VM}
        templates: {type: array, items: {type: string}, description: the names of the VMs that are templates}
        verifications: {type: object, additionalProperties: {$ref: "#/components/schemas/VerifyScheduleRequest"}, description: "by VM, where they differ from the default"}
        disk_copies: {type: object, additionalProperties: {type: integer}, description: "by VM: how many hosts had its replicated disks"}
        uefi_variables: {type: object, additionalProperties: {type: string, format: byte}, description: "by VM: the flash with its UEFI variables, compressed with gzip"}
        outages: {type: object, additionalProperties: {type: array, items: {type: string, format: byte}}, description: "by VM: the parts of its record of outages"}
        origins: {type: array, items: {type: object}, description: "this cluster and those that it was recovered from, with the addresses and public keys of their machines"}
        secret_items: {type: array, items: {type: object}, description: "the kind and name of each archive, fence device, address agent, notification target and secret of a check"}
        secrets: {type: string, description: "those items with their secrets, encrypted to `seal_to`"}
    OutagesRequest:
      type: object
      required: [part]
      properties:
        part: {type: string, format: byte, description: one item of the VM's entry in the backup's `outages`}
    Report:
      type: object
      required: [from, to, vms]
      properties:
        from: {type: string, format: date-time}
        to: {type: string, format: date-time}
        vms: {type: array, items: {$ref: "#/components/schemas/Availability"}}
    Availability:
      type: object
      required: [vm, from, seconds, days, outages, pauses]
      properties:
        vm: {type: string}
        from: {type: string, format: date-time, description: "later than the report's, if the VM's record begins later"}
        seconds: {$ref: "#/components/schemas/Seconds"}
        days: {type: array, items: {$ref: "#/components/schemas/ReportDay"}}
        outages: {type: array, items: {$ref: "#/components/schemas/Outage"}}
        pauses: {type: array, items: {$ref: "#/components/schemas/Pause"}}
        unlisted_pauses: {type: integer, description: how many did not fit into their day's record}
    Seconds:
      type: object
      required: [served, down, "off", unobserved, protected]
      properties:
        served: {type: number}
        down: {type: number}
        "off": {type: number, description: on purpose}
        unobserved: {type: number}
        protected: {type: number, description: a part of `served`}
    ReportDay:
      type: object
      required: [date, seconds]
      properties:
        date: {type: string, format: date}
        seconds: {$ref: "#/components/schemas/Seconds"}
    Outage:
      type: object
      required: [from, to, state, seconds]
      properties:
        from: {type: string, format: date-time}
        to: {type: string, format: date-time}
        state: {type: string, enum: [down, unobserved]}
        seconds: {type: number, description: less than its length if it stands for several short outages}
        causes: {type: array, items: {type: string}, description: "kinds of conditions or of pauses, `copies-lost` or `intermittent`"}
        ongoing: {type: boolean}
    Pause:
      type: object
      description: A failure or a move through which the VM kept its connections.
      required: [time, kind, host]
      properties:
        time: {type: string, format: date-time, description: when it ended}
        kind: {type: string, enum: [failover, backup-lost, move]}
        host: {type: string, description: on which the VM continued}
        milliseconds: {type: integer, format: int64}
        in_outage: {type: boolean, description: "the VM counts as down during it, so its clients were not spared"}
    RestoreRequest:
      type: object
      required: [cluster]
      properties:
        cluster: {type: string, description: the backup's `cluster` field}
        start: {type: boolean, description: start the VM if it was meant to be running}
        force: {type: boolean, description: "disconnect the old cluster's VM from its disks, even if it is still running"}
        epoch: {type: integer, format: int64, description: the VM's entry in the backup's `epochs`}
        vm: {type: object, description: one entry of the backup's `vms`}
        token: {type: object, description: one entry of the backup's `tokens`}
        schedule: {$ref: "#/components/schemas/Schedule"}
        template: {type: boolean, description: the VM is a template}
        disk_copies: {type: integer, description: the VM's entry in the backup's `disk_copies`}
        uefi_variables: {type: string, format: byte, description: the VM's entry in the backup's `uefi_variables`}
    CreateRequest:
      type: object
      required: [name, spec]
      properties:
        name: {type: string}
        ft: {type: boolean}
        start: {type: boolean}
        dry_run: {type: boolean, description: create nothing; the response is a VM whose primary shows where it would start now}
        spec: {$ref: "#/components/schemas/Spec"}
        from_image: {type: array, items: {type: string, enum: [cpus, memory]}, description: "Fields of spec that are replaced if the image was imported from a machine that had its own values."}
    VMChange:
      type: object
      properties:
        power: {type: boolean}
        ft: {type: boolean}
        cpus: {type: integer, description: Takes effect at the next start.}
        memory: {type: integer, format: int64, description: In bytes. Takes effect at the next start.}
        force: {type: boolean, description: "Accept a size that may starve the guest or leave it without a backup. Without it the answer is 409."}
        service_port: {type: integer, description: TCP port of the guest to monitor; 0 for none}
        settings:
          type: object
          description: >-
            New values for the other fields of Spec that `tandem set` can change; null restores a default. They apply to copies
            that start afterwards. mmu, memory_target, timeout and max_lag can be changed only while the VM is off.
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
        phase: {type: string, description: "opening, copying, noting, both, settling or ending; absent when the move has ended"}
        slot: {type: integer}
        to: {type: string}
        copied_bytes: {type: integer, format: int64}
        size_bytes: {type: integer, format: int64}
        error: {type: string, description: Why the move failed. The disk then stays where it was.}
    Snapshot:
      type: object
      required: [name, taken, bytes, host, path, state]
      properties:
        name: {type: string}
        taken: {type: string, format: date-time}
        bytes: {type: integer, format: int64, description: The space that the snapshot takes in its host's file system.}
        host: {type: string}
        path: {type: string, description: "The path on `host`, for tandem run --snapshot."}
        hosts: {type: array, items: {type: string}, description: The reachable hosts that have a complete copy; `host` is one of them.}
        state: {type: string, enum: [whole, taking, failed]}
        done_bytes: {type: integer, format: int64, description: "Progress of taking it, or else of the copy to `copying_to`. Holes are not counted."}
        total_bytes: {type: integer, format: int64, description: Absent while it is unknown.}
        copying_to: {type: string, description: The host that is making the second copy.}
        copy_error: {type: string, description: Why only one host has it.}
        temporary: {type: boolean, description: "It was taken for a clone, is not copied, and is deleted when the clone is made."}
        error: {type: string, description: Why the snapshot failed.}
    Imported:
      type: object
      required: [vm, snapshot, host]
      properties:
        vm: {type: string}
        snapshot: {type: string}
        host: {type: string, description: A host that has the snapshot.}
        existed: {type: boolean, description: "The cluster had the snapshot already, and kept its own."}
        created: {type: boolean, description: The VM was created.}
        network: {type: string, description: The network of the VM that was created.}
        more_networks: {type: array, items: {type: string}, description: Its further network cards.}
        warnings: {type: array, items: {type: string}}
    LinkRequest:
      type: object
      properties:
        card: {type: integer, description: "the network card, numbered from 0"}
        down: {type: boolean}
    InsertRequest:
      type: object
      required: [file]
      properties:
        file: {type: string, description: absolute path of an ISO image that one of the hosts has}
        drive: {type: integer, description: "0, which is the default, or 1 for the second drive"}
    DiskUse:
      type: object
      required: [use]
      properties:
        use: {type: string, description: "none, root, mounted or unknown"}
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
        from: {type: string, description: "the host of the backup to move, if the VM has two"}
    OnlyCopy:
      type: object
      description: Data that no other host that is up has.
      required: [kind]
      properties:
        kind: {type: string, enum: [disk, detached disk, unused disk, snapshot, unknown snapshots]}
        vm: {type: string}
        name: {type: string, description: the address of the disk or the name of the snapshot}
        stays: {type: string, description: why an evacuation does not copy it to another host}
    Gap:
      type: object
      description: A VM that a move would leave without a backup.
      required: [vm, reason]
      properties:
        vm: {type: string}
        reason: {type: string}
    Event:
      type: object
      required: [time, node, kind, text]
      properties:
        time: {type: string, format: date-time}
        node: {type: string}
        kind: {type: string, description: "asked, action, outcome, process, moved, trouble, outage, recovered; of a copy: state, live, restarted, exit, crash, operation, diverged"}
        text: {type: string}
        epoch: {type: integer, format: int64}
        subject: {type: string, description: "for an outage or a recovery: the kind and name of the component"}
        from: {type: string, description: the state that a copy has left}
        to: {type: string, description: the state that it has entered}
        peer: {type: string, description: the host of the backup that an event of the kind follower is about}
        cause: {type: string, description: "of a change of state: primary-lost, handover, backup-lost or dismissed; of a request: move, power-on, power-off, reset, shutdown or test-failover; of trouble: snapshot-failed; of an action: cold-restart"}
        detail: {type: string, description: the part of the text that says why the state has changed}
        pause_ms: {type: integer, format: int64, description: "the length of the failover, the move or the loss of a backup that this event ends"}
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
        subject: {type: string, description: "for an outage or a recovery: the kind and name of the component"}
        from: {type: string, description: the state that a copy has left}
        to: {type: string, description: the state that it has entered}
        peer: {type: string, description: the host of the backup that an event of the kind follower is about}
        cause: {type: string, description: "of a change of state: primary-lost, handover, backup-lost or dismissed; of a request: move, power-on, power-off, reset, shutdown or test-failover; of trouble: snapshot-failed; of an action: cold-restart"}
        detail: {type: string, description: the part of the text that says why the state has changed}
        pause_ms: {type: integer, format: int64, description: "the length of the failover, the move or the loss of a backup that this event ends"}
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
      description: Measurements of a VM's primary over about one second.
      required: [time, vm, node, epoch, state, execution_lag_seconds, log_bytes_per_second, output_delay_seconds, outputs_per_second, cpu_share]
      properties:
        time: {type: string, format: date-time}
        vm: {type: string}
        node: {type: string}
        epoch: {type: integer, format: int64}
        state: {type: string, description: the primary's state}
        execution_lag_seconds: {type: number}
        log_bytes_per_second: {type: number}
        output_delay_seconds: {type: number, description: the mean delay of the outputs that were released during this sample}
        outputs_per_second: {type: number}
        cpu_share: {type: number, description: share of one CPU that flow control allows the guest}
        protected: {type: boolean, description: whether tandem ft status would report the VM as protected}
        guest_cpu: {type: number, description: share of one host CPU that the guest used; all its vCPUs share that CPU. On KVM it is the mean of its vCPUs}
        checkpoints:
          type: object
          description: The checkpoints of a VM on KVM, with their mean pause and compressed size.
          required: [per_second, pause_seconds, bytes]
          properties:
            per_second: {type: number}
            pause_seconds: {type: number}
            bytes: {type: number}
        guest_memory_bytes: {type: number, description: host memory that the primary uses}
        guest_disk_read_bytes_per_second: {type: number}
        guest_disk_written_bytes_per_second: {type: number}
        guest_network_received_bytes_per_second: {type: number}
        guest_network_sent_bytes_per_second: {type: number}
        service_answers: {type: boolean, description: whether the VM's service_port accepts connections; absent if no port is set or it has not been checked yet}
    History:
      type: object
      required: [step_seconds, points]
      properties:
        step_seconds: {type: number, description: the time between points; a point is missing if the VM was off}
        points: {type: array, items: {$ref: "#/components/schemas/Past"}}
    Past:
      type: object
      description: |
        The means and peaks of a Sample's fields over one period, by field name. `service_answers` and `protected` are
        shares of the time in which the VM should have run, as in the report. `slowed` is the share of CPU that flow control took from the guest, 1 - `cpu_share`.
        Unknown values are left out.
      required: [time, seconds, mean, most]
      properties:
        time: {type: string, format: date-time, description: the start of the period}
        seconds: {type: number, description: how many seconds of the period were measured}
        mean: {type: object, additionalProperties: {type: number}}
        most: {type: object, additionalProperties: {type: number}}
