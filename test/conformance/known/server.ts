import type { KnownDifference } from './known-difference.js';

const TOKENS =
  'The token is in the metadata of its operation. A client restricted to the default project could use it to become an ' +
  'administrator, so ours shows these operations to unrestricted clients only.';

const LOGGING = 'Whether a daemon logs a line during the exchange depends on timing.';

/** The server itself, who may call it, certificates and events. */
export const SERVER: readonly KnownDifference[] = [
  {
    exchange: 'server: GET /1.0/warnings*',
    at: 'body.metadata*',
    reason: 'Each server warns about its own missing features. Incus has no VMs on a host without KVM.',
    comesAndGoes: true,
  },
  {
    exchange: '*: *',
    at: 'body.metadata.environment.driver',
    ours: '"lxc | qemu"',
    stock: '"lxc"',
    reason: 'Incus runs VMs only where the kernel has KVM and vhost-vsock. This server can also emulate the CPU.',
    comesAndGoes: true,
  },
  {
    exchange: '*: upgrade websocket /1.0/events*',
    at: 'headers.x-incus-revision',
    stock: 'absent',
    reason: 'The revision at which the event stream begins, so that a client can resume there. Incus does not have it.',
  },
  {
    exchange: 'server: DELETE /',
    at: 'outcome',
    ours: '"501 not implemented"',
    stock: '"200"',
    reason: '6.0 lists its versions whatever the method; ours on GET and HEAD, which is what clients send.',
  },
  {
    exchange: 'server: PATCH /1.0 {"config":{"*',
    at: 'body.error',
    ours: '"cannot set *: unknown key (removed*',
    stock: '"cannot set *: unknown key"',
    reason: 'Keys of LXD that Incus removed: ours says what to use instead.',
  },
  {
    exchange: 'server: * /1.0/*',
    at: 'body.error',
    ours: '"not found (removed*',
    stock: '"not found"',
    reason: 'Paths of LXD that Incus removed: ours says what to use instead.',
  },
  {
    exchange: 'server: PATCH /1.0 {"config":{"core.https_trusted_proxy":"x"}}',
    at: 'outcome',
    ours: '"400 *Not an IP address*',
    stock: '"200"',
    reason: 'The value is not an address. 6.0 stores it and trusts no proxy.',
  },
  {
    exchange: '*: GET *metadata*',
    at: 'body.metadata.configs*',
    reason: 'Each server describes its own keys.',
  },
  {
    exchange: 'server: GET /1.0/metrics',
    at: 'body',
    reason: 'Ours adds metrics. 6.0 drops some of its own whenever it measures the instances again.',
  },
  { exchange: 'server: GET /1.0/metrics', at: 'headers.content-length', reason: 'The bodies have different content.' },
  {
    exchange: 'server: GET /%31.0',
    at: 'outcome',
    ours: '"200"',
    stock: '"404 not found"',
    reason: '%31 is the digit 1 (RFC 3986, section 2.3): the path is that of the API. Rights are decided on the decoded path.',
  },
  {
    exchange: 'callers: POST /1.0/images {} (tls)',
    at: 'outcome',
    ours: '"400 Invalid images JSON"',
    stock: '"\\"socket hang up\\""',
    reason: '6.0 crashes in the handler and drops the connection.',
  },
  {
    exchange: 'callers: GET metrics (*',
    at: 'body.error',
    ours: '"not authorized"',
    stock: '"Failed to extract request details: *',
    reason: 'The same refusal; the text of 6.0 is about its own internals.',
  },
  {
    exchange: 'certificates: POST /1.0/certificates {"type":"server",*',
    at: 'outcome',
    ours: '"400 Certificates of type server belong to cluster members*',
    stock: '"201"',
    reason: 'Certificates of type server belong to cluster members and cannot be added by hand.',
  },
  {
    exchange: 'certificates: GET /1.0/profiles?project=other (stranger)',
    at: '*',
    reason: 'A client restricted to some projects does not learn the names of others: the answer is the same whether they exist or not.',
  },
  {
    exchange: 'certificates: GET /1.0/certificates* (stranger)',
    at: '*',
    reason: 'A client restricted to some projects sees only its own certificate, because the others contain names and projects.',
  },
  {
    exchange: 'certificates: GET /1.0/operations?all-projects=true (stranger)',
    at: 'body.metadata.running',
    ours: 'absent',
    stock: '["/1.0/operations/<uuid 1>"]',
    reason: TOKENS,
  },
  { exchange: 'certificates: GET ${op} (stranger)', at: 'outcome', ours: '"404 Operation not found"', stock: '"200"', reason: TOKENS },
  { exchange: 'events: upgrade websocket /1.0/events', at: 'received.order', stock: '["logging",*', reason: LOGGING, comesAndGoes: true },
  { exchange: 'events: upgrade websocket /1.0/events', at: 'received.logging', ours: 'absent', reason: LOGGING, comesAndGoes: true },
];
