import type { KnownDifference } from './known-difference.js';

const JUDGED_AT_ONCE =
  'Ours checks the request first and answers with the error. Incus answers 202, and the operation fails with the same reason. ' +
  'Clients show both.';

const HOST_PATH = 'The text of Incus names a path of the host, which clients should not see.';

const NOTHING_RAN_YET = 'Ours creates the file at the first start; Incus creates it when it loads the instance.';

const CLOSED_PROPERLY = 'Ours ends websockets with a closing frame, as the standard requires; Incus drops the connection.';

const CLONED = 'Ours unpacks an image once for a pool and then clones it: there is no unpacking progress to report.';

const CGROUP = 'Incus 7.0 reads only cgroup2, and reports 0 on a host that has its controllers in version 1.';

const CREDENTIALS = 'Ours sets `CREDENTIALS_DIRECTORY` only in a container that has credentials.';

const NOT_A_FILE = 'A file cannot replace a directory. Ours names that cause, as Incus 6.0 does.';

/** Instances, their containers, exec and files. */
export const INSTANCES: readonly KnownDifference[] = [
  { exchange: 'instances: *', at: 'outcome', ours: '"400 *', stock: '"202, then: *', reason: JUDGED_AT_ONCE },
  { exchange: 'containers: *', at: 'outcome', ours: '"400 *', stock: '"202, then: *', reason: JUDGED_AT_ONCE },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad",*',
    at: 'outcome',
    ours: '"404 Device validation failed for \\"a\\": *Network not found"',
    stock: '"202, then: *Network not found"',
    reason: JUDGED_AT_ONCE,
  },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad",*',
    at: 'outcome',
    ours: '"404 Failed add validation for device \\"a\\": Failed loading custom volume: Storage pool volume not found: *"',
    stock: '"202, then: *Failed loading custom volume: Storage volume not found"',
    reason: JUDGED_AT_ONCE,
  },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad","source":{"type":"image",*',
    at: 'outcome',
    ours: '"404 Image*not found"',
    stock: '"202, then: Image not provided for instance creation"',
    reason: `${JUDGED_AT_ONCE} Ours also names what is missing.`,
  },
  {
    exchange: 'instances: POST /1.0/instances/e1 {"name":"e1"}',
    at: 'outcome',
    ours: '"409 Name \\"e1\\" already in use"',
    stock: '"202, then: Invalid instance name: Name must be 1-63 characters long"',
    reason: 'Incus treats its own name like no name.',
  },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad","source":{"type":"image","properties":{}}}',
    at: 'outcome',
    ours: '"400 Must specify one of alias, fingerprint or properties for init from image"',
    stock: '"202"',
    reason: 'Without properties every image matches; Incus uses the latest one.',
  },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad","source":{"type":"none"},"config":{"raw.lxc":"lxc.bogus …',
    at: 'outcome',
    ours: '"400 Failed to load raw.lxc"',
    stock: '"202"',
    reason: 'Ours lets LXC check the text when it is set; in Incus the instance is created and never starts.',
  },
  {
    exchange: 'instances: PUT /1.0/instances/e1 with {"architecture":"bogus"} changed',
    at: 'outcome',
    ours: '"400 Architecture isn\'t supported: bogus"',
    stock: '"202"',
    reason: 'Incus clears the architecture if it does not know the new one.',
  },
  {
    exchange: 'instances: POST /1.0/instances {"name":"bad","source":{"type":"none"},"type":"bogus"}',
    at: 'body.error',
    ours: '"Invalid value for \\"type\\": expected container or virtual-machine"',
    stock: '"Invalid instance type"',
    reason: 'Ours names the field and its possible values.',
  },
  {
    exchange: 'instances: POST /1.0/instances/missing {"name":"x"}',
    at: 'body.error',
    ours: '"Failed to fetch instance \\"missing\\" in project \\"default\\": Instance not found"',
    stock: '"Failed to get address of instance\'s member: Instance not found"',
    reason: 'Incus describes its search instead of naming the instance.',
  },
  {
    exchange: 'instances: POST /1.0/instances/e2/rebuild *',
    at: 'events.lifecycle instance-updated',
    stock: 'absent',
    reason: 'Incus sends no event when an instance is rebuilt.',
  },
  {
    exchange: 'instances: POST /1.0/instances/e2/rebuild *',
    at: 'events.order',
    reason: 'Incus sends no event when an instance is rebuilt.',
  },
  {
    exchange: 'instances: GET /1.0/instances/e2/logs',
    at: 'body.metadata',
    ours: '[]',
    stock: '["/1.0/instances/e2/logs/lxc.log"]',
    reason: NOTHING_RAN_YET,
  },
  {
    exchange: 'instances: GET /1.0/instances/e2/logs/lxc.log',
    at: 'outcome',
    ours: '"404 Not Found"',
    stock: '"200"',
    reason: NOTHING_RAN_YET,
  },
  {
    exchange: 'instances: GET /1.0/instances/e2/logs/exec-output',
    at: 'outcome',
    ours: '"200"',
    stock: '"404 openat exec-output: no such file or directory"',
    reason: 'An instance that recorded nothing has an empty list.',
  },
  {
    exchange: 'instances: DELETE /1.0/instances/e2/console',
    at: 'body.error',
    ours: '"Not Found"',
    stock: '"stat <dir>/logs/e2/console.log: no such file or directory"',
    reason: HOST_PATH,
  },
  {
    exchange: 'containers: console log after the stop',
    at: 'headers.content-disposition',
    ours: 'absent',
    stock: '"inline;filename=<dir>/logs/c1/console.log"',
    reason: HOST_PATH,
  },
  {
    exchange: 'containers: console log after the stop',
    at: 'headers.*',
    ours: 'absent',
    stock: '"*',
    reason: 'Ours assembles the log from two rotated files to limit its size, so a download cannot be resumed.',
  },
  {
    exchange: 'containers: POST /1.0/instances {"*',
    at: 'operation.metadata.metadata.*',
    ours: 'absent',
    reason: CLONED,
  },
  {
    exchange: 'containers: POST /1.0/instances {"*',
    at: 'events.operation Success.metadata.metadata',
    ours: 'null',
    stock: '"create_instance_from_image_unpack_progress progress"',
    reason: CLONED,
  },
  {
    exchange: 'files: GET * [range: *]*',
    at: 'outcome',
    ours: '"200"',
    stock: '"416 "',
    reason: 'The standard says that an invalid range is ignored.',
  },
  {
    exchange: 'exec: POST /1.0/instances/c1/exec with*',
    at: 'body.error',
    ours: '"*',
    stock: '"unexpected end of JSON input"',
    reason: 'The text comes from another JSON decoder of Go, which Incus uses only here.',
  },
  {
    exchange: 'exec: POST /1.0/instances/c1/exec *',
    at: 'outcome',
    ours: '"400 No command specified"',
    stock: '"202, then: Failed to retrieve PID of executing child process"',
    reason: JUDGED_AT_ONCE,
  },
  {
    exchange: 'containers: sockets of /1.0/instances/c1/console *',
    at: 'sockets.*',
    ours: '"closed 100*',
    stock: '"closed 100*',
    comesAndGoes: true,
    reason: 'Both sides close at once: which is first, and whether the closing frame still arrives, depends on timing.',
  },
  {
    exchange: 'exec: losing control',
    at: 'sockets.*',
    ours: '[*"text","closed 1000"]',
    stock: '[*"closed 1006"]',
    comesAndGoes: true,
    reason: 'When the command is killed, Incus does not always say that its output ends before it drops the connection.',
  },
  { exchange: 'exec: *', at: 'sockets.*', ours: '"closed 1000"', stock: '"closed 1006"', reason: CLOSED_PROPERLY },
  {
    exchange: 'exec: *',
    at: 'sockets.0*',
    ours: '"closed 1000"',
    stock: '"closed 1005"',
    reason: 'The closing frame of Incus has no status; ours has that of a normal end.',
  },
  {
    exchange: 'exec: sockets of /1.0/instances/c1/exec {"command":["/etc"]*',
    at: 'outcome',
    ours: '"202, then: Command not executable"',
    stock: '"\\"Unexpected server response: 500\\""',
    reason: 'If a command fails before its websockets connect, Incus refuses them; ours accepts and closes them.',
    comesAndGoes: true,
  },
  {
    exchange: 'exec: sockets of * {"command":["sh","-c","echo ready; read x; stty size"]*',
    at: 'sockets.0[0]',
    ours: '*40 120*',
    stock: '*24 80*',
    reason: 'The new size and the input that follows come over two websockets. Incus may deliver the input first.',
    comesAndGoes: true,
  },
  { exchange: 'containers: *', at: 'body.metadata*.memory.*', ours: '"<number>"', stock: '0', comesAndGoes: true, reason: CGROUP },
  { exchange: 'containers: *', at: 'body.metadata*.cpu.*', ours: '"<number>"', stock: '0', comesAndGoes: true, reason: CGROUP },
  {
    exchange: 'containers: PUT /1.0/instances/*/state *"force":true*',
    at: 'events.*',
    stock: '*instance-paused*',
    comesAndGoes: true,
    reason: 'Incus may freeze a container before it kills it, and announces that.',
  },
  {
    exchange: 'containers: state of a project in use',
    at: 'body.metadata.resources.disk.Usage',
    ours: '0',
    reason: 'Ours counts images only in a project that has `limits.disk`.',
  },
  { exchange: 'exec: recorded output', at: 'body', stock: '*CREDENTIALS_DIRECTORY*', reason: CREDENTIALS },
  { exchange: 'exec: recorded output', at: 'headers.content-length', reason: CREDENTIALS },
  { exchange: 'files: POST *', at: 'status', ours: '500', stock: '403', reason: NOT_A_FILE },
  { exchange: 'files: POST *', at: 'body.error', ours: '"sftp: *', stock: '"Forbidden"', reason: NOT_A_FILE },
  {
    exchange: 'instances: POST /1.0/instances/e3/snapshots *',
    at: 'outcome',
    ours: '"409 *',
    stock: '"202, then: *',
    reason: JUDGED_AT_ONCE,
  },
  {
    exchange: 'exec: an operation that waits for its sockets',
    at: 'events.operation Cancelled.metadata.err',
    ours: '"Cancelled"',
    stock: '""',
    reason: 'Ours says why an operation ended before its command ran.',
  },
];
