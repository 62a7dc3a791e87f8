import type { KnownDifference } from './known-difference.js';

const FAILED_WAIT =
  '`/wait` answers a failed operation with an error, as Incus 6.0 does, and with the operation in `metadata`, as 7.0 does.';

const LOOSER_NAMES = 'Incus 7.0 has one stricter rule for names, with its own messages. Names that released versions accepted stay valid.';

const FEATURES = 'Incus 7.0 requires these features of the kernel and of LXC, and no longer lists them. Tools for 6.0 read them.';

const UNKNOWN_USAGE = 'A `dir` pool does not measure usage. Incus 7.0 reports -1 or 0, which clients of 6.0 print as a size.';

const LARGE_BODIES = 'Incus 7.0 refuses bodies of more than 1 MiB. Trusted clients may send more to ours, such as long cloud-init data.';

const OWN_SECRETS =
  'Ours shows the secrets of an operation to the callers that may use them. Incus 7.0 shows them in the first reply only.';

/** What Incus 7.0 has changed, and we have not: clients of 6.0 and our released versions depend on it. */
export const RELEASED: readonly KnownDifference[] = [
  { exchange: '*: *', at: 'operation.type', ours: '"error"', stock: '"sync"', reason: FAILED_WAIT },
  { exchange: '*: *', at: 'operation.status', ours: '""', stock: '"Success"', reason: FAILED_WAIT },
  { exchange: '*: *', at: 'operation.status_code', ours: '0', stock: '200', reason: FAILED_WAIT },
  { exchange: '*: *', at: 'operation.error_code', stock: '0', reason: FAILED_WAIT },
  { exchange: '*: *', at: 'operation.error', stock: '""', reason: FAILED_WAIT },
  { exchange: '*: *', at: 'body.error', stock: '"Invalid * name: *', reason: LOOSER_NAMES },
  { exchange: '*: POST *', at: 'outcome', ours: '"20*', stock: '"400 Invalid * name: *', reason: LOOSER_NAMES },
  { exchange: 'profiles: DELETE /1.0/profiles/*', at: 'outcome', ours: '"200"', stock: '"404 Profile not found"', reason: LOOSER_NAMES },
  { exchange: 'networks: POST /1.0/network-acls*', at: 'body.error', ours: '"Name *', stock: '"Name*', reason: LOOSER_NAMES },
  { exchange: 'networks: POST /1.0/network-zones *', at: '*', stock: '"*Invalid DNS name *', reason: LOOSER_NAMES },
  { exchange: 'networks: DELETE /1.0/network-zones/a%2Fb', at: 'outcome', ours: '"200"', reason: LOOSER_NAMES },
  { exchange: '*: *', at: 'body.metadata.environment.kernel_features.*', stock: 'absent', comesAndGoes: true, reason: FEATURES },
  { exchange: '*: *', at: 'body.metadata.environment.lxc_features.*', comesAndGoes: true, reason: FEATURES },
  { exchange: '*: *', at: 'body.metadata*.disk.root', ours: 'absent', stock: '{"usage":-1,"total":0}', reason: UNKNOWN_USAGE },
  { exchange: '*: *', at: 'body.metadata*.usage', ours: 'null', stock: '{"total":0}', reason: UNKNOWN_USAGE },
  { exchange: '*: * with more than 1 MiB', at: '*', stock: '*http: request body too large"', reason: LARGE_BODIES },
  { exchange: '*: *', at: '*operation *.metadata.metadata', ours: '*secret*', stock: 'null', reason: OWN_SECRETS },
  { exchange: '*: *', at: 'events.operation *.metadata.metadata', ours: '*fds*', reason: OWN_SECRETS },
  { exchange: '*: *', at: '*.metadata.metadata.fds', stock: 'absent', reason: OWN_SECRETS },
  {
    exchange: 'callers: *',
    at: 'body.metadata.api_extensions',
    ours: '"<extensions>"',
    stock: 'null',
    reason: 'Clients of 6.0 read the extensions before they are trusted, to learn how to send their token.',
  },
  {
    exchange: 'networks: *',
    at: 'body.metadata*.snat',
    ours: 'absent',
    stock: 'false',
    reason: 'A `snat` that is off is left out, which keeps the ETags that members of older releases compute.',
  },
  { exchange: 'projects: POST /1.0/projects/q *', at: '*.err', stock: '"Invalid project name: *', reason: LOOSER_NAMES },
];
