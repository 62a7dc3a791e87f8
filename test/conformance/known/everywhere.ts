import type { KnownDifference } from './known-difference.js';

const CALLERS_MISTAKE =
  'The request is wrong, and both servers say so. Incus answers some of these mistakes with 400 or 409 and others with 500. But 500 ' +
  'means that the server is broken: clients try again, and alarms go off.';

const WORDS = 'The same refusal in different words.';

/** What is the same about every kind of object. */
export const EVERYWHERE: readonly KnownDifference[] = [
  {
    exchange: '*: *',
    at: 'headers.x-lxd-*',
    reason: 'File headers are also sent with the names of LXD: clients written for LXD skip a file without them.',
  },
  {
    exchange: '*: * with a body cut off',
    at: 'body.error',
    ours: '"Invalid JSON: *',
    stock: '"unexpected EOF"',
    reason: "The text comes from Go's JSON decoder; ours gives the position of the mistake.",
  },
  {
    exchange: '*: * with a body that is not JSON',
    at: 'body.error',
    ours: '"Invalid JSON: *',
    stock: '"invalid character *',
    reason: "The text comes from Go's JSON decoder; ours gives the position of the mistake.",
  },
  {
    exchange: '*: *',
    at: 'body.error',
    ours: '"Invalid request body: expected an object, got *',
    stock: '"json: cannot unmarshal *',
    reason: "The text comes from Go's JSON decoder and names types of Go.",
  },
  {
    exchange: '*: *',
    at: 'body.error',
    ours: '"Invalid value for \\"*\\": expected *',
    stock: '"json: cannot unmarshal *',
    reason: "The text comes from Go's JSON decoder and names types of Go; ours names the field.",
  },
  { exchange: '*: *', at: 'status', ours: '400', stock: '500', reason: CALLERS_MISTAKE },
  { exchange: '*: *', at: 'status', ours: '409', stock: '500', reason: CALLERS_MISTAKE },
  {
    exchange: '*: *',
    at: 'status',
    ours: '404',
    stock: '500',
    reason: 'The object of the request does not exist, and both servers say so. Ours always answers 404, Incus nearly always.',
  },
  {
    exchange: '*: *',
    at: 'events in spite of the refusal',
    ours: 'absent',
    stock: '{"order":["lifecycle *-updated"],*',
    reason: 'Incus sends the event before the update, which may still fail; ours sends it afterwards.',
  },
  {
    exchange: '*: *',
    at: '*.revision',
    stock: 'absent',
    reason: 'The database revision of the event (our extension `event_lifecycle_revision`); clients ignore unknown fields.',
  },
  {
    exchange: '*: *',
    at: 'outcome',
    ours: '"404 *',
    stock: '"307"',
    reason: 'Incus redirects a path with empty or dot segments. Ours decides rights on the path as it was sent.',
  },
  { exchange: '*: *', at: 'body.error', ours: '"Invalid value for \\"*\\": expected *', stock: '"*ConfigMap*', reason: WORDS },
  { exchange: '*: *', at: 'body.error', ours: '"Invalid value for \\"*\\": expected an object*', stock: '"*DevicesMap"', reason: WORDS },
  { exchange: '*: *', at: 'body.error', ours: '"Invalid value for a boolean *', stock: '"* isn\'t a valid value"', reason: WORDS },
  { exchange: '*: *', at: 'body.error', ours: '"* already exists"', stock: '"*This \\"*\\" entry already exists"', reason: WORDS },
  { exchange: 'callers: GET metrics (*', at: 'body.error', ours: '"not authorized"', reason: WORDS },
  { exchange: 'certificates: PUT * (stranger)', at: 'body.error', ours: '"Only the certificate can be changed"', reason: WORDS },
  { exchange: 'images: POST /1.0/images/aliases *', at: 'body.error', ours: '"name and target are required"', reason: WORDS },
  {
    exchange: 'images: POST /1.0/images *',
    at: '*.err',
    ours: '"Unsupported protocol: bogus"',
    stock: '"Invalid image fingerprint"',
    reason: WORDS,
  },
  {
    exchange: 'storage: POST *',
    at: 'body.error',
    ours: '*Schedule must be of the form*',
    stock: '*Error parsing cron expr*',
    reason: WORDS,
  },
  { exchange: 'networks: DELETE /1.0/network-integrations/*', at: 'body.error', ours: '"Network_integration not found"', reason: WORDS },
  { exchange: 'exec: removed output', at: 'body.error', ours: '"Not Found"', reason: WORDS },
  { exchange: 'files: DELETE *', at: 'body.error', stock: '"remove /*', reason: WORDS },
];
