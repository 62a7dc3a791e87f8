import type { KnownDifference } from './known-difference.js';

const LOGGING = 'Whether a daemon logs a line during the exchange depends on timing.';

/** The server itself, who may call it, certificates and events. */
export const SERVER: readonly KnownDifference[] = [
  {
    exchange: '*: *',
    at: '*expiresAt',
    ours: '"<time>"',
    stock: 'absent',
    reason: 'A trust token expires after a day by default. In Incus it works for ever.',
  },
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
    reason: 'Incus lists its versions whatever the method; ours on GET and HEAD, which is what clients send.',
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
    reason: 'The value is not an address. Incus stores it and trusts no proxy.',
  },
  {
    exchange: '*: GET *metadata*',
    at: 'body.metadata.configs*',
    reason: 'Each server describes its own keys.',
  },
  {
    exchange: 'callers: POST /1.0/images {} (tls)',
    at: 'outcome',
    ours: '"400 Invalid images JSON"',
    stock: '"\\"socket hang up\\""',
    reason: 'Incus crashes in the handler and drops the connection.',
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
  { exchange: 'events: upgrade websocket /1.0/events', at: 'received.order', stock: '["logging",*', reason: LOGGING, comesAndGoes: true },
  { exchange: 'events: upgrade websocket /1.0/events', at: 'received.logging', ours: 'absent', reason: LOGGING, comesAndGoes: true },
  {
    exchange: 'server: GET /1.0/metrics',
    at: 'outcome',
    ours: '"200"',
    stock: '"404 Failed loading storage pools*',
    reason: 'Incus has no metrics until it has a pool.',
  },
  { exchange: 'server: GET /os/1.0', at: '*', reason: 'The routes of IncusOS do not exist here.' },
  {
    exchange: 'server: upgrade websocket /1.0/events',
    at: 'outcome',
    ours: '"101"',
    stock: '"403 "',
    reason: 'On the Unix socket, which no browser reaches, ours does not check the origin.',
  },
  { exchange: 'callers: * /internal/sql*(tls)', at: '*', reason: 'Ours answers `/internal` on the Unix socket only.' },
  {
    exchange: 'certificates: GET /1.0 *',
    at: 'headers.etag',
    ours: '"<present>"',
    stock: 'absent',
    reason: 'Ours also sends an ETag with the public part of `/1.0`.',
  },
  {
    exchange: 'certificates: GET ${op} (stranger)',
    at: '*',
    reason: 'A restricted client does not learn whether the operation of a token exists.',
  },
];
