# The paths of operations are added by openapi.py: they follow from operations.py.
openapi: 3.1.0
info:
  title: etcd-mesos
  version: "1"
  description: >
    The state of an etcd cluster on Mesos, and the operations that its operator can request.
    Fields may be added, but never removed.  Times are in UTC (ISO 8601).  An unknown value is
    an empty string or null.
paths:
  /v1/status:
    get:
      summary: The cluster's state, and what the scheduler is waiting for
      operationId: status
      responses:
        "200": {$ref: "#/components/responses/Status"}
  /v1/members:
    get:
      summary: The members
      operationId: members
      responses:
        "200":
          description: All members, including those that do not serve
          content:
            application/json:
              schema:
                type: object
                properties:
                  members: {type: array, items: {$ref: "#/components/schemas/Member"}}
                required: [members]
  /v1/leftovers/snapshot:
    get:
      summary: The snapshot of a former member that has writes which the cluster lacks
      operationId: leftover-snapshot
      description: Read from its agent on request.  It has all keys and values of that member.
      security: [{token: []}]
      parameters:
        - {name: member, in: query, required: true, schema: {type: string, minLength: 1}}
      responses:
        "200":
          description: An etcd snapshot
          content:
            application/octet-stream:
              schema: {type: string, format: binary}
        "401": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "502": {$ref: "#/components/responses/Problem"}
  /v1/operations/restore/leased-keys:
    get:
      summary: The leased keys, such as locks, that a restore over the running cluster would change
      operationId: restore-leased-keys
      description: >
        The parameters are those of the restore.  The scheduler reads the backup and all keys of the cluster, which can
        take minutes.  A key counts if it has a lease in either.  Values are never returned.
      security: [{token: []}]
      parameters:
        - {name: source, in: query, schema: {type: string, default: latest}}
        - {name: at, in: query, schema: {type: string, default: ""}}
        - {name: older, in: query, schema: {type: boolean, default: false}}
        - {name: without_leased, in: query, schema: {type: boolean}}
      responses:
        "200":
          description: Nothing is changed by this request
          content:
            application/json:
              schema:
                type: object
                properties:
                  refused: {type: string, description: "Why the restore needs `without_leased`, or empty"}
                  backup: {type: string}
                  revision: {type: integer, description: The revision that would be restored}
                  overwritten: {$ref: "#/components/schemas/KeyNames"}
                  created: {$ref: "#/components/schemas/KeyNames"}
                  deleted: {$ref: "#/components/schemas/KeyNames"}
                  lines: {type: array, items: {type: string}, description: The same as text.  Keys are indented}
                required: [refused, backup, revision, overwritten, created, deleted, lines]
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "409": {$ref: "#/components/responses/Problem"}
        "502": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
        "504": {$ref: "#/components/responses/Problem"}
  /v1/logs:
    get:
      summary: The end of a member's log
      operationId: logs
      description: >
        Read from its agent on request.  The token is needed if the members may use TLS or users,
        or the scheduler has credentials for Mesos.
      security: [{}, {token: []}]
      parameters:
        - {name: member, in: query, required: true, schema: {type: string, minLength: 1}}
        - name: of
          in: query
          description: Which log; the executor's says why etcd does not run
          schema: {type: string, enum: [executor, etcd], default: executor}
        - name: before
          in: query
          description: The log of the member's previous task
          schema: {type: boolean, default: false}
        - name: offset
          in: query
          description: "First byte to return: the `end` of the last answer; by default the last lines"
          schema: {type: integer, minimum: 0, maximum: 999999999999999}
      responses:
        "200":
          description: At most 16 KiB
          content:
            application/json:
              schema:
                type: object
                properties:
                  task: {type: string, description: The task that wrote it}
                  text: {type: string}
                  end: {type: integer, description: Offset in bytes of what comes next}
                required: [task, text, end]
        "400": {$ref: "#/components/responses/Problem"}
        "401": {$ref: "#/components/responses/Problem"}
        "404": {$ref: "#/components/responses/Problem"}
        "502": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
  /v1/config:
    get:
      summary: The cluster's settings, and where each comes from
      operationId: config
      responses:
        "200":
          description: The settings that `apply-config` covers
          content:
            application/json:
              schema:
                type: object
                properties:
                  cluster_name: {type: string}
                  applied: {type: boolean, description: Whether the settings come from the record}
                  version: {type: string, description: Changes whenever the settings do}
                  settings:
                    type: array
                    items:
                      type: object
                      properties:
                        name: {type: string}
                        value: {type: string}
                        source: {type: string, enum: [applied, record, file, flag, default]}
                        overrides: {type: string, description: This scheduler's own value if it sets another}
                        needs_rollout: {type: boolean}
                      required: [name, value, source, overrides, needs_rollout]
                  differences: {type: array, items: {type: string}, description: What is not in effect}
                required: [cluster_name, applied, settings, differences]
  /v1/config/export:
    get:
      summary: The settings in effect, as `apply-config` takes them
      operationId: config-export
      responses:
        "200":
          description: A request for `apply-config` that changes no value
          content:
            application/json:
              schema:
                type: object
                properties:
                  settings: {type: object, description: The values by flag name}
                required: [settings]
        "409": {$ref: "#/components/responses/Problem"}
  /v1/findings:
    get:
      summary: What is wrong
      operationId: findings
      responses:
        "200":
          description: One for each problem
          content:
            application/json:
              schema:
                type: object
                properties:
                  findings: {type: array, items: {$ref: "#/components/schemas/Finding"}}
                required: [findings]
  /v1/events:
    get:
      summary: Events and operators' commands
      operationId: events
      parameters:
        - {$ref: "#/components/parameters/After"}
      responses:
        "200":
          description: Oldest first; the last month, or as much as fits into 1 MB
          content:
            application/json:
              schema:
                type: object
                properties:
                  events: {type: array, items: {$ref: "#/components/schemas/Event"}}
                required: [events]
        "400": {$ref: "#/components/responses/Problem"}
  /v1/orders/{id}:
    get:
      summary: Whether an operator's command has ended, according to the history
      operationId: order
      parameters:
        - name: id
          in: path
          required: true
          description: The `order` in the response that accepted the command
          schema: {type: string}
      responses:
        "200":
          description: The command's state
          content:
            application/json:
              schema:
                type: object
                properties:
                  state: {type: string, enum: [in_progress, succeeded, failed]}
                  result: {type: string, description: How the command ended; empty until then}
                required: [state, result]
        "404": {$ref: "#/components/responses/Problem"}
  /v1/incidents:
    get:
      summary: The periods in which the cluster was at risk or down
      operationId: incidents
      responses:
        "200":
          description: Oldest first, as far back as the events go
          content:
            application/json:
              schema:
                type: object
                properties:
                  incidents: {type: array, items: {$ref: "#/components/schemas/Incident"}}
                required: [incidents]
  /v1/backups:
    get:
      summary: The complete backups
      operationId: backups
      responses:
        "200":
          description: Newest first, as last read from the target
          content:
            application/json:
              schema:
                type: object
                properties:
                  target: {type: [string, "null"], description: null when no backups are taken}
                  s3_endpoint: {type: string, description: Empty for AWS}
                  s3_region: {type: string, description: Empty for the default of the AWS tools}
                  s3_addressing: {type: string, description: "path or virtual; empty for path"}
                  restore_s3_endpoint: {type: string, description: For a backup that is given by its URL}
                  restore_s3_region: {type: string, description: For a backup that is given by its URL}
                  restore_s3_addressing: {type: string, description: For a backup that is given by its URL}
                  trouble: {type: string, description: Why backups cannot be taken or read}
                  backups: {type: array, items: {$ref: "#/components/schemas/Backup"}}
                  timelines: {type: array, items: {$ref: "#/components/schemas/Timeline"}}
                required: [target, trouble, backups]
  /v1/watch:
    get:
      summary: A stream of statuses and events
      operationId: watch
      description: >
        Server-sent events.  A message `status` holds the body of /v1/status: one comes at once, then one
        whenever it has changed.  A message `event` holds one event of /v1/events.  A message `repeat`
        holds an earlier event with its new `count` and `last_time`.  At least every 5
        seconds something is sent, if only a comment.
      parameters:
        - {$ref: "#/components/parameters/After"}
        - name: only
          in: query
          description: Send only this kind of message
          schema: {enum: [status, event]}
        - name: Last-Event-ID
          in: header
          description: Like `after`; browsers send it when they reconnect
          schema: {type: string, pattern: "^[0-9a-f]{8}-[0-9]{1,18}$"}
      responses:
        "200":
          description: An endless stream
          content:
            text/event-stream: {schema: {type: string}}
        "400": {$ref: "#/components/responses/Problem"}
        "503": {$ref: "#/components/responses/Problem"}
  /v1/record:
    get:
      summary: The record, as it is stored
      operationId: record
      security: [{token: []}]
      responses:
        "200":
          description: For bug reports; its fields may change with every version
          content:
            application/json:
              schema:
                type: object
                properties:
                  version: {type: string, description: The scheduler's version}
                  record: {type: object}
                required: [version, record]
        "401": {$ref: "#/components/responses/Problem"}
  /v1/targets:
    get:
      summary: The members' metrics endpoints, for Prometheus' http_sd_configs
      operationId: targets
      responses:
        "200":
          description: The voters
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  properties:
                    targets: {type: array, items: {type: string}}
                    labels: {type: object, additionalProperties: {type: string}}
                  required: [targets, labels]
  /v1/measurements:
    get:
      summary: The cluster's load over time
      operationId: measurements
      description: Read from the members' /metrics.  The series continue after a scheduler failover
      responses:
        "200":
          description: "Three series: the last two hours, two days, and a month"
          content:
            application/json:
              schema:
                type: object
                properties:
                  measurements: {type: array, items: {$ref: "#/components/schemas/Measurements"}}
                required: [measurements]
  /v1/whoami:
    get:
      summary: Whose token was sent
      operationId: whoami
      security: [{token: []}]
      responses:
        "200":
          description: Its name in -admin-token-file; "" if it has none
          content:
            application/json:
              schema:
                type: object
                properties:
                  name: {type: string}
                required: [name]
        "401": {$ref: "#/components/responses/Problem"}
  /v1/operations:
    get:
      summary: The operations that can be requested
      operationId: operations
      responses:
        "200":
          description: Each with its parameters
          content:
            application/json:
              schema:
                type: object
                properties:
                  operations: {type: array, items: {$ref: "#/components/schemas/Operation"}}
                required: [operations]
  /v1/openapi.json:
    get:
      summary: This document
      operationId: openapi
      responses:
        "200":
          description: OpenAPI 3.1
          content:
            application/json: {schema: {type: object}}
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: A token from -admin-token-file, or the scheduler's own, whose file a 401 names
  parameters:
    After:
      name: after
      in: query
      description: >
        The id of an event, to get only later ones.  With an id that this scheduler does not know, all
        events are sent.
      schema: {type: string, pattern: "^[0-9a-f]{8}-[0-9]{1,18}$"}
  responses:
    Status:
      description: A standby returns the stored state; `holder` names the active scheduler
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Status"}
    Problem:
      description: An error (RFC 9457); `detail` says what is wrong
      content:
        application/problem+json:
          schema: {$ref: "#/components/schemas/Problem"}
  schemas:
    Problem:
      type: object
      properties:
        title: {type: string, description: HTTP's text for the status}
        status: {type: integer}
        detail: {type: string}
      required: [title, status, detail]
    Status:
      type: object
      properties:
        verdict:
          description: Whether clients can write
          type: object
          properties:
            state: {$ref: "#/components/schemas/State"}
            label: {type: string, description: The state as people read it}
            writable: {type: [boolean, "null"], description: null if this scheduler cannot tell}
            since: {$ref: "#/components/schemas/MomentOrNone"}
            text: {type: string}
          required: [state, label, writable, since, text]
        next:
          description: What happens next; null if the scheduler has nothing to do
          anyOf:
            - type: "null"
            - type: object
              properties:
                text: {type: string}
                at: {$ref: "#/components/schemas/MomentOrNone", description: Empty if the text describes the present}
                details: {type: array, items: {type: string}, description: What else the scheduler is waiting for}
              required: [text, at, details]
        mark_gone:
          description: How to confirm that silent machines are off; null unless quorum is lost and a member survives
          anyOf:
            - type: "null"
            - type: object
              properties:
                remedy: {type: string, description: "The harmless remedy, to show first"}
                text: {type: string, description: "The machines, and what to make sure of first"}
                commands: {type: array, items: {type: string}, description: "A shell command for each machine, in the same order"}
              required: [text, commands]
        data_loss:
          description: Set after a reseed or an automatic restore, until an operator acknowledges it
          anyOf:
            - type: "null"
            - type: object
              properties:
                at: {$ref: "#/components/schemas/Moment"}
                text: {type: string}
              required: [at, text]
        security:
          type: object
          properties:
            tls: {enum: ["on", "off", partial], description: partial if some members still accept plain connections}
            authentication: {type: [boolean, "null"], description: Whether etcd requires a user}
            revoked: {type: array, items: {type: string}, description: The serial numbers of the revoked client certificates}
            revocation_pending: {type: array, items: {type: string}, description: The members that are not known to reject all of them}
          required: [tls, authentication]
        schedulers:
          description: The active scheduler, then the standbys in the order in which they take over.  Empty if unknown
          type: array
          items:
            type: object
            properties:
              host: {type: string}
              pid: {type: integer}
              admin: {type: string, description: "The address of its admin interface, host:port"}
              version: {type: string}
              active: {type: boolean}
              differences:
                description: The settings in which it differs from the active scheduler
                type: array
                items:
                  type: object
                  properties:
                    setting: {type: string}
                    value: {type: string}
                    active_value: {type: string}
                    text: {type: string}
                  required: [setting, value, active_value, text]
            required: [host, pid, admin, version, active, differences]
        proxies:
          description: >-
            The proxies that asked this scheduler in the last minute, with the earliest certificate expiry first.
            Their reports are not authenticated
          type: array
          maxItems: 1000
          items:
            type: object
            properties:
              host: {type: string}
              address: {type: string, description: The IP address from which its requests come}
              listen: {type: string, description: "The address that its clients connect to, host:port"}
              version: {type: string}
              certificate: {enum: [none, valid, expiring, expired], description: expiring in the last 30 days}
              certificate_expires_at: {type: string, description: "When its certificate or its copy of the CA expires; empty if it has neither"}
            required: [host, address, listen, version, certificate, certificate_expires_at]
        phase:
          description: The cluster's phase
          enum: []
        phase_since: {$ref: "#/components/schemas/Moment"}
        rollout:
          description: pending if members differ from the settings, and no rollout has started
          enum: [none, pending, running, paused, stopped]
        pause:
          description: The requested pause, even if it is still waiting for an operation to finish
          anyOf:
            - type: "null"
            - type: object
              properties:
                since: {$ref: "#/components/schemas/Moment"}
                until: {type: string, description: "\"\": until it is ended"}
                reason: {type: string}
              required: [since, until, reason]
        closure:
          description: How far closing or reopening is; null while the cluster is open
          anyOf:
            - type: "null"
            - type: object
              properties:
                stage: {enum: [stopping, storing, closed, unmarking, resuming]}
                checking_users: {type: boolean, description: "True while the users of a closed cluster are read again, after a repeated `close` or a failover"}
                began: {$ref: "#/components/schemas/Moment"}
                revision: {type: [integer, "null"], description: "The last one, once writes have stopped"}
                failure: {type: string, description: Why this stage is failing; the scheduler retries it}
                text: {type: string}
              required: [stage, began, revision, failure, text]
        serving: {type: boolean, description: Whether a quorum commits writes}
        role:
          description: The role of this scheduler
          enum: [leader, standby, suspended]
        holder: {type: string, description: "The active scheduler, if this one is a standby"}
        why: {type: string, description: "What the scheduler is waiting for, in one sentence"}
        reasons:
          type: array
          description: The same as codes
          items: {$ref: "#/components/schemas/Reason"}
        under_way:
          description: The operation in progress
          anyOf:
            - type: "null"
            - type: object
              properties:
                what: {type: string}
                steps:
                  type: array
                  items:
                    type: object
                    properties:
                      text: {type: string}
                      state: {enum: [done, now, next]}
                    required: [text, state]
              required: [what, steps]
        findings: {type: array, items: {$ref: "#/components/schemas/Finding"}}
        failure_tolerance: {type: integer, description: How many more members may fail}
        cluster_name: {type: string}
        cluster_size: {type: integer, description: The desired number of members}
        cluster_id: {type: string, description: "etcd's ID, in hexadecimal"}
        leader: {type: string, description: The member that leads etcd}
        members: {type: array, items: {$ref: "#/components/schemas/Member"}}
        generation: {type: integer, description: Goes up with every reseed and restore}
        epoch: {type: integer, description: Goes up with every takeover by a scheduler}
        highest_revision: {type: integer, description: etcd's highest revision ever seen}
        framework_id: {type: string}
        first_framework_id: {type: string, description: "The ID that marks the cluster's volumes and backups, even after Mesos has removed that framework."}
        leader_transfer_in_seconds: {type: [number, "null"], description: "How soon a planned leader transfer is due.  Proxies hold new requests at that time"}
        knows_cluster: {type: boolean, description: "False while this scheduler lacks or doubts its record"}
        framework_name: {type: string}
        master: {type: string, description: The leading Mesos master}
        counters:
          type: object
          properties:
            launched: {type: integer, description: Members launched by this scheduler}
            failed: {type: integer, description: Members that failed}
            quorum_losses: {type: integer}
            reseeds: {type: integer}
          required: [launched, failed, quorum_losses, reseeds]
        quorum_lost_at: {$ref: "#/components/schemas/MomentOrNone"}
        reseed:
          description: The reseed in progress
          anyOf:
            - type: "null"
            - type: object
              properties:
                generation: {type: integer}
                stage: {enum: [measuring, holding, copying, extending, seeding, releasing]}
                began: {$ref: "#/components/schemas/Moment"}
                why: {type: string}
                by_operator: {type: boolean}
                seed: {type: string, description: The member that becomes the new cluster}
                proven: {type: boolean, description: No second cluster can serve}
                failures:
                  type: object
                  description: "By member: why it can't be the seed"
                  additionalProperties: {type: string}
              required: [generation, stage, began, why]
        reseeds:
          type: array
          description: The last ten
          items:
            type: object
            properties:
              text: {type: string}
              at: {$ref: "#/components/schemas/Moment"}
              generation: {type: integer}
              why: {type: string}
              member: {type: string}
              revision: {type: integer, description: Acknowledged writes after it may be missing}
              bump: {type: integer, description: By how much revisions went up}
              highest_revision: {type: integer}
              proven: {type: boolean}
              by_operator: {type: boolean}
              past: {type: array, items: {type: string}, description: Where the data of the other members is}
              backup: {type: string, description: "The backup that was used because it was newer than every survivor"}
              survivor_revision: {type: integer, description: "The best survivor's own revision, if the change log added to it"}
              recovered: {type: integer, description: How many revisions above that were recovered}
              unacknowledged: {type: boolean, description: No operator has acknowledged the possible loss}
              log_fault: {type: string, description: "Why the change log, or a part of it, could not be used"}
            required: [text, at]
        restore:
          description: The restore that is in progress or has failed
          anyOf:
            - type: "null"
            - type: object
              properties:
                source: {type: string}
                stage: {enum: [choosing, saving, launching, holding, fetching, seeding, ending, failed]}
                began: {$ref: "#/components/schemas/Moment"}
                why: {type: string}
                by_operator: {type: boolean}
                backup: {type: string}
                revision: {type: [integer, "null"]}
                as_of: {$ref: "#/components/schemas/Moment", description: When the cluster had that revision}
                caveat: {type: string, description: How the result will differ from the cluster at that moment}
                without_leased: {type: boolean, description: Present if leases and their keys are left out}
                generation: {type: integer}
                attempts: {type: integer}
                failure: {type: string}
                refused:
                  type: object
                  description: "By backup: why it is not restored"
                  additionalProperties: {type: string}
              required: [source, stage, began, why]
        restores:
          type: array
          description: The last ten
          items:
            type: object
            properties:
              text: {type: string}
              at: {$ref: "#/components/schemas/Moment"}
              generation: {type: integer}
              source: {type: string}
              taken_at: {$ref: "#/components/schemas/Moment"}
              revision: {type: integer, description: Later writes are missing}
              former:
                description: Whether the cluster of `-restore-from` was closed, so that no write is missing
                enum: [closed, not closed]
              bump: {type: integer}
              highest_revision: {type: integer}
              why: {type: string}
              by_operator: {type: boolean}
              member: {type: string}
              past: {type: array, items: {type: string}}
              unacknowledged: {type: boolean, description: No operator has acknowledged the loss}
              before: {type: string, description: "The undo backup, if the cluster was running"}
            required: [text, at]
        kept:
          type: object
          description: "By member: what reseeds left in its sandbox"
          additionalProperties: {type: array, items: {type: string}}
        backups:
          description: null when none are taken
          anyOf:
            - type: "null"
            - type: object
              properties:
                target: {type: string}
                s3_endpoint: {type: string, description: As in /v1/backups}
                s3_region: {type: string, description: As in /v1/backups}
                s3_addressing: {type: string, description: As in /v1/backups}
                newest:
                  anyOf: [{type: "null"}, {$ref: "#/components/schemas/Backup"}]
                last_drill: {$ref: "#/components/schemas/Drill"}
                change_log: {$ref: "#/components/schemas/ChangeLog"}
                count: {type: [integer, "null"]}
                next_at: {$ref: "#/components/schemas/Moment"}
                under_way:
                  anyOf:
                    - type: "null"
                    - type: object
                      properties:
                        name: {type: string}
                        stage: {type: string}
                        member: {type: string}
                        sent: {type: integer, description: In bytes}
                        size: {type: integer}
                      required: [name, stage, sent, size]
                failures_in_a_row: {type: integer}
                failure: {type: string}
                tidying_failure: {type: string}
                taken: {type: integer}
                failed: {type: integer}
              required: [target, newest, count, next_at, under_way, failure]
        outside:
          description: External members; null if there are none and none has left recently
          anyOf:
            - type: "null"
            - type: object
              properties:
                stage:
                  description: "\"in\": all but the last are replaced; \"finishing\": all are; \"out\": members here are"
                  enum: ["", in, finishing, out]
                members: {type: array, items: {type: string}}
                may_be_stopped:
                  type: array
                  description: Those that left in the last day
                  items:
                    type: object
                    properties:
                      name: {type: string}
                      client_url: {type: string}
                    required: [name, client_url]
                start: {type: string, description: The command that starts the next one}
                certificate: {type: string, description: "With TLS: the command that makes its certificate"}
              required: [stage, members, may_be_stopped, start, certificate]
        comparison:
          description: The last comparison of the members' data; null if they are not compared
          anyOf:
            - type: "null"
            - type: object
              properties:
                at: {$ref: "#/components/schemas/MomentOrNone"}
                revision: {type: [integer, "null"]}
                hashes:
                  type: object
                  description: "By member: its HashKV at that revision"
                  additionalProperties: {type: integer}
                failure: {type: string, description: Why a later attempt had no result}
              required: [at, revision, hashes, failure]
        defrag:
          description: The last time space was freed in etcd
          anyOf:
            - type: "null"
            - type: object
              properties:
                began: {type: string}
                under_way: {type: boolean}
                member: {type: string, description: The one being defragmented}
                left: {type: array, items: {type: string}}
                done:
                  type: array
                  items:
                    type: object
                    properties:
                      member: {type: string}
                      before: {type: integer, description: In bytes}
                      after: {type: integer}
                      text: {type: string}
                    required: [member, before, after, text]
                outcome: {type: string}
                failed: {type: boolean}
              required: [under_way, done, outcome, failed]
        leftovers:
          description: Former members whose data may have writes that the cluster lacks, or is corrupt
          type: array
          items:
            type: object
            properties:
              member: {type: string}
              hostname: {type: string, description: The agent's host name}
              state: {enum: [awaited, measuring, measured, unreadable, corrupt]}
              base_revision:
                type: integer
                description: "The revision that the new cluster started from; 0 if it started from other data"
              revision: {type: [integer, "null"], description: "Of its data, once that is measured"}
              writes: {type: [integer, "null"], description: "How many revisions the cluster lacks, if that is known"}
              until: {type: string, description: Until when it is awaited or kept}
              backup: {type: string, description: The name of its snapshot at the backup target}
              released: {type: boolean, description: Whether the copy on its agent was given up}
              preparing: {type: boolean, description: "Whether its data is still being read or uploaded, for lost-writes"}
              failure: {type: string, description: Why it was not measured or uploaded}
              text: {type: string}
            required: [member, hostname, state, base_revision, revision, writes, until, backup, failure, text]
        volumes:
          description: Persistent volumes, also of former members
          type: array
          items:
            type: object
            properties:
              member: {type: string}
              id: {type: string, description: The volume's ID in Mesos}
              hostname: {type: string, description: The agent's host name}
              size: {type: integer, description: In MiB}
              state: {enum: [in use, member is dead, kept, to be destroyed]}
              until: {type: string, description: "Until when it is kept: a time, or a condition"}
            required: [member, hostname, size, state]
      required: [phase, phase_since, serving, role, holder, why, reasons, under_way, findings,
                 failure_tolerance, cluster_name, cluster_size,
                 cluster_id, leader, members, generation, epoch, highest_revision, framework_id, master,
                 counters, quorum_lost_at, reseed, reseeds, restore, restores, kept, backups, defrag,
                 volumes]
    Member:
      type: object
      properties:
        name: {type: string}
        id: {type: string, description: "etcd's ID, in hexadecimal"}
        role: {enum: [voter, learner]}
        step:
          description: The member's stage of life
          enum: [adding, launching, joining, voter, removing]
        leaving: {type: string, description: "Why it is being replaced, such as operator; empty if it is not"}
        draining: {type: boolean, description: "Whether clients should leave it, because it is slow, or for its planned removal, restart or defragmentation"}
        slow: {type: boolean, description: Whether it is much slower than the other members}
        renewal: {type: string, description: "Why it is being restarted, such as operator; empty if it is not"}
        serving: {type: boolean, description: Whether clients should use it}
        corrupt: {type: boolean, description: Its data differs from that of a majority}
        leader: {type: boolean}
        hostname: {type: string, description: The agent's host name}
        zone: {type: string, description: The zone of the agent's fault domain; empty if it has none}
        host: {type: string, description: Where it listens}
        client_url: {type: string}
        peer_url: {type: string}
        metrics_url: {type: string, description: "With -plain-metrics: the URL of its metrics, which needs no certificate"}
        version: {type: string, description: The etcd version}
        agent_id: {type: string}
        task: {type: string}
        task_state: {type: string, description: "Mesos' state of the task, such as TASK_RUNNING"}
        sandbox: {type: string}
        revision: {type: [integer, "null"]}
        db_size: {type: [integer, "null"], description: In bytes}
        db_quota: {type: integer, description: "Size at which etcd refuses writes, in bytes"}
        apply_lag: {type: [integer, "null"], description: Committed entries that it has not applied yet}
        launched_at: {$ref: "#/components/schemas/MomentOrNone"}
        alarms: {type: array, items: {type: string}}
      required: [name, id, role, step, leaving, renewal, serving, leader, hostname, host, client_url, peer_url, metrics_url, version,
                 agent_id, task, task_state, launched_at, sandbox, revision, apply_lag, db_size, db_quota, alarms]
    Measurements:
      type: object
      description: One value for each `every_seconds`, oldest first; null where nothing was measured
      properties:
        every_seconds: {type: integer}
        since: {$ref: "#/components/schemas/Moment"}
        writes_per_second: {type: array, items: {type: [number, "null"]}}
        commit_seconds:
          type: array
          items: {type: [number, "null"]}
          description: The 99th percentile of commit latency on the slowest member; null without commits
        db_bytes: {type: array, items: {type: [integer, "null"]}, description: The size of the largest database}
      required: [every_seconds, since, writes_per_second, commit_seconds, db_bytes]
    State: {enum: [healthy, at_risk, down, unknown, starting, closed, uninstalled]}
    Incident:
      type: object
      properties:
        id: {type: string}
        severity: {enum: [down, at_risk]}
        cause: {type: string}
        started_at: {$ref: "#/components/schemas/Moment"}
        ended_at: {$ref: "#/components/schemas/MomentOrNone"}
        seconds_without_writes: {type: number}
        exact: {type: boolean, description: "false if no scheduler saw the outage end, so that it may have been shorter"}
        actions:
          type: array
          description: What the scheduler and operators did
          items:
            type: object
            properties:
              time: {$ref: "#/components/schemas/Moment"}
              text: {type: string}
            required: [time, text]
        data: {type: string, description: Which data was lost or recovered}
        data_lost: {type: boolean, description: Whether writes may be missing}
        events: {type: array, items: {type: string}, description: The IDs of its events}
        report: {type: string, description: All of the above in Markdown}
      required: [id, severity, cause, started_at, ended_at, seconds_without_writes, exact, actions, data, data_lost,
                 events, report]
    Finding:
      type: object
      properties:
        name: {type: string}
        member: {type: string, description: Empty when it is about the whole cluster}
        text: {type: string}
        reason: {type: string}
      required: [name, member, text, reason]
    Reason:
      type: object
      properties:
        reason: {type: string, description: A code that never changes}
        text: {type: string}
        about: {type: object, description: The details in the text}
      required: [reason, text, about]
    Event:
      type: object
      properties:
        id: {type: string, description: For `after`}
        time: {type: string, format: date-time}
        kind: {type: string}
        text: {type: string}
        reason: {type: string}
        warning: {type: boolean, description: Whether it needs attention}
        count: {type: integer, description: How often it occurred; absent if only once}
        last_time: {type: string, format: date-time, description: When it last occurred; absent if only once}
        about:
          type: object
          description: Facts for a timeline and for incidents
          properties:
            phase: {type: string, description: The new phase}
            serving: {type: boolean, description: Whether the cluster served then; missing where that was not known}
            member: {type: string, description: The new leader; empty if there is none}
            state: {$ref: "#/components/schemas/State"}
            since: {$ref: "#/components/schemas/Moment", description: When that state began for clients}
            cause: {type: string, description: Why the cluster is at risk or down}
            repair: {type: string, description: What the scheduler did}
            data: {type: string, description: Which data a reseed or restore lost or recovered}
            quorum: {type: boolean, description: Whether there is a quorum from then on}
            order: {type: string, description: The ID of an operator's command}
            ended: {type: string, description: The ID of a command that has finished}
            result: {type: string, description: How that command ended; the event is a warning if it failed}
            operation: {type: string, description: The requested operation; its parameters are further fields}
            accepted: {type: boolean, description: Whether the command was accepted}
            by: {type: string, description: The name of the token that was used}
      required: [id, time, kind, text, reason, warning, about]
    Backup:
      type: object
      properties:
        name: {type: string}
        taken_at: {$ref: "#/components/schemas/Moment"}
        revision: {type: integer}
        size: {type: integer, description: In bytes}
        sha256: {type: string}
        framework: {type: string, description: The name of the framework that owns it; empty if it is not known}
        member: {type: string}
        generation: {type: integer}
        cluster_id: {type: string}
        etcd_version: {type: string}
        survivor: {type: boolean, description: "Taken without quorum, before a reseed"}
        leftover: {type: boolean, description: "Of a former member that returned; it is never `latest`"}
        reason: {type: string, description: "Why it was taken, for people; empty if an earlier version stored no reason"}
        undo: {type: boolean, description: "Taken just before a restore, so restoring it undoes that restore"}
        recipients: {type: array, items: {type: string}, description: "The age public keys that it is encrypted to; absent if it is not encrypted"}
        drill: {$ref: "#/components/schemas/Drill"}
      required: [name, taken_at, revision, size, sha256, member, generation, cluster_id, etcd_version, survivor]
    Drill:
      description: The result of a restore drill; null if there was none
      anyOf:
        - type: "null"
        - type: object
          properties:
            backup: {type: string}
            at: {$ref: "#/components/schemas/Moment"}
            passed: {type: boolean}
            seconds: {type: number, description: "To fetch the backup, restore it and start etcd"}
            hash_compared: {type: boolean, description: It has the hash that a majority of the members reported}
            failure: {type: string}
            log_revision: {type: integer, description: The revision that the change log extended it to; 0 if it added none}
            log_failure: {type: string, description: What is wrong with the change log}
            log_matches: {type: [boolean, "null"], description: With its log it has a later hash of the majority; null if not compared}
          required: [backup, at, passed, seconds, hash_compared, failure]
    Timeline:
      description: The backups of one etcd cluster.  Only the scheduler's own timelines have windows here
      type: object
      properties:
        name: {type: string, description: As in the names of its backups}
        owner: {type: string, description: The framework's name; empty if it is not known}
        cluster_id: {type: string}
        branch:
          description: Where it began; null after a bootstrap, or if that is not known
          type: [object, "null"]
          properties:
            backup: {type: string, description: Empty for a member's data or another file}
            revision: {type: integer, description: 0 if it is not known}
        ending: {type: [string, "null"], description: "closed, replaced or uninstalled"}
        windows: {$ref: "#/components/schemas/Windows"}
        text: {type: string}
      required: [name, owner, cluster_id, branch, ending, windows, text]
    Windows:
      description: The periods in which every moment can be restored, oldest first
      type: array
      items:
        type: object
        properties:
          since: {$ref: "#/components/schemas/Moment"}
          until: {$ref: "#/components/schemas/Moment"}
          first_revision: {type: integer}
          last_revision: {type: integer}
          cluster_id: {type: string}
          closed: {type: boolean, description: Writes were stopped at its last revision}
        required: [since, until, first_revision, last_revision, cluster_id, closed]
    ChangeLog:
      description: null when there is no change log
      anyOf:
        - type: "null"
        - type: object
          properties:
            state: {type: string, description: "The follower's: waiting, opening, following, interrupted or finishing"}
            windows: {$ref: "#/components/schemas/Windows"}
            seen_revision: {type: integer, description: "The newest revision in the log, stored or not"}
            unstored_seconds: {type: number, description: Seconds of writes that cannot be restored yet}
            failure: {type: string, description: Why changes cannot be read or stored}
          required: [state, windows, unstored_seconds, failure]
    Operation:
      type: object
      properties:
        name: {type: string, description: "To be posted to /v1/operations/NAME"}
        summary: {type: string}
        parameters: {type: object, description: "The JSON Schema of the body"}
        dry_run: {type: boolean, description: "Always true: /v1/operations/NAME/dry-run says what it would do"}
      required: [name, summary, parameters, dry_run]
    DryRun:
      type: object
      properties:
        refused: {type: string, description: Why nothing would be done}
        lines: {type: array, items: {type: string}, description: What would be done}
        already_restored: {type: string, description: "A warning if this restore repeats an earlier one; also in `lines`"}
        over_living: {type: boolean, description: Whether this restore would replace a running cluster}
        version: {type: string, description: "For a change of settings: pass it on, so that only this difference is made"}
        deleted_backups: {type: array, items: {type: string}, description: "For a change of settings: the backups that it deletes"}
        state: {type: string, description: "For a rollout: the field `rollout` of the status"}
        members: {type: array, items: {type: object}, description: "For a rollout: the `name` and the `changes` of each member that differs from the settings"}
      required: [refused, lines]
      allOf: [{$ref: "#/components/schemas/SettingsChange"}]
    SettingsChange:
      type: object
      description: Every operation and dry run has `changed`.  Those on settings add the other fields
      properties:
        changed: {type: boolean, description: "False if what the request asks for is already done or in progress"}
        changes:
          type: array
          items:
            type: object
            properties:
              name: {type: string}
              old: {type: string}
              new: {type: string}
              needs_rollout: {type: boolean}
              omitted: {type: boolean, description: Whether it is reset because `apply-config` lacks it}
              undoes_command: {type: boolean, description: "Whether `resize`, `set-config` or `unset-config` gave it the old value"}
            required: [name, old, new, needs_rollout, omitted, undoes_command]
        warnings: {type: array, items: {type: string}, description: A dry run also has them in `lines`}
        scheduler_flags:
          type: array
          description: The active scheduler's flags that cannot be applied, for comparing a file with them
          items:
            type: object
            properties:
              name: {type: string}
              value: {type: string, description: In Python's notation and without passwords}
              from_file: {type: boolean}
            required: [name, value, from_file]
    KeyNames:
      type: object
      properties:
        count: {type: integer}
        first: {type: array, items: {type: string}, description: Up to 1000 keys.  Bytes that are not UTF-8 are escaped}
      required: [count, first]
    Moment: {type: string, format: date-time}
    MomentOrNone:
      anyOf: [{type: string, format: date-time}, {const: ""}]
