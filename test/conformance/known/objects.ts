import type { KnownDifference } from './known-difference.js';

const NAMES =
  'Names that this project forbids everywhere: with control characters or NUL, or of more than 63 characters. 6.0 stores ' +
  'some of them, and cannot address all of those afterwards.';

const PATCH = '6.0 clears a description that is not in the PATCH; ours keeps it, like every other field.';

const LATER_ROUTES = 'Part of the API since releases after 6.0.';

const MULTIPART = '6.0 writes the end of the multipart body twice.';

/** Profiles, projects, images, storage and networks. */
export const OBJECTS: readonly KnownDifference[] = [
  {
    exchange: 'profiles: POST /1.0/profiles {"name":"a\\*b"}',
    at: 'outcome',
    ours: '"400 Invalid profile name *',
    stock: '"201"',
    reason: NAMES,
  },
  { exchange: 'profiles: a name of *', at: 'outcome', ours: '"400 Name must be 1-63 characters long"', stock: '"201"', reason: NAMES },
  {
    exchange: 'profiles: PATCH /1.0/profiles/missing {}',
    at: 'body.error',
    ours: '"Failed to retrieve profile \\"missing\\": *',
    stock: '"Failed to retrieve profile=\\"missing\\": *',
    reason: '6.0 has two texts for this failure; ours uses that of PUT.',
  },
  {
    exchange: 'profiles: BREW /1.0/profiles ""',
    at: '*',
    reason: 'The HTTP parser of Node knows the registered methods only and answers 400 before there is a request.',
  },
  {
    exchange: 'projects: GET /1.0/projects/default/access',
    at: 'body.metadata*',
    reason: '6.0 lists clients that are restricted to the project a second time, as viewers, and those of metrics not at all.',
  },
  {
    exchange: 'projects: POST /1.0/projects {"name":"*',
    at: 'body.error',
    ours: '"Failed creating project *: A project named *already exists"',
    stock: '*UNIQUE constraint failed*',
    reason: '6.0 shows its SQL.',
  },
  {
    exchange: 'projects: after PATCH of one key',
    at: 'body.metadata.*',
    reason:
      '6.0 treats PATCH of a project as PUT of its configuration: a request with one key removes all features, and with them the default profile. Later releases and ours keep keys that are not in the request.',
  },
  {
    exchange: 'images: POST /1.0/images with*',
    at: '*',
    ours: '"Unsupported compression"',
    stock: '"EOF"',
    reason: 'An empty upload: 6.0 reports the failed read, ours its consequence.',
  },
  {
    exchange: 'images: POST /1.0/images with null',
    at: 'outcome',
    ours: '"202, then: Unsupported compression"',
    stock: '"\\"socket hang up\\""',
    reason: '6.0 crashes in the handler and drops the connection.',
  },
  {
    exchange: 'images: POST /1.0/images {}',
    at: 'outcome',
    ours: '"400 Invalid images JSON"',
    stock: '"\\"socket hang up\\""',
    reason: '6.0 crashes in the handler and drops the connection.',
  },
  {
    exchange: 'images: upload metadata alone',
    at: '*',
    ours: '"Invalid multipart image"',
    stock: '"EOF"',
    reason: 'A missing part: 6.0 reports a failed read, ours names the part.',
  },
  {
    exchange: 'images: PUT /1.0/images/${image} {*"expires_at":"tomorrow"}',
    at: 'body.error',
    ours: '"Invalid value for *',
    stock: '"parsing time *',
    reason: "The text comes from Go's JSON decoder; ours names the field.",
  },
  {
    exchange: 'images: GET /1.0/images?project=missing',
    at: 'body.error',
    ours: '"Project not found"',
    stock: '"Check if project has images: fetch project: Project not found"',
    reason: 'The same failure; 6.0 adds the name of its function.',
  },
  {
    exchange: 'images: PATCH /1.0/images/aliases/a {"description":5}',
    at: 'body.error',
    ours: '"Invalid value for *',
    stock: '"`description` was not a string"',
    reason: 'The text of the decoder, as for every other wrong type.',
  },
  {
    exchange: 'images: GET /1.0/images/${split-image}/export',
    at: 'headers.content-length',
    stock: 'absent',
    reason: 'Ours knows the length of a split image before it sends it, and says so.',
  },
  { exchange: 'images: GET /1.0/images/${split-image}/export', at: 'body', ours: '"<* bytes>"', stock: '"<* bytes>"', reason: MULTIPART },
  {
    exchange: 'images: GET /1.0/images/${split-image}/export',
    at: 'events',
    stock: 'absent',
    reason: '6.0 sends the event only for images in one file, not for those in two.',
  },
  {
    exchange: 'storage: POST /1.0/storage-pools {"name":"*","driver":"bogus"}',
    at: 'body.error',
    stock: '"Unknown driver"',
    reason: 'Name and driver are wrong; ours complains about the name first, and so does 6.0 where the driver is known.',
  },
  {
    exchange: 'storage: POST /1.0/storage-pools {"name":"xxx*',
    at: 'body.error',
    ours: '"Name must be 1-63 characters long"',
    stock: '"Unknown driver"',
    reason: 'Name and driver are wrong; ours complains about the name first, and so does 6.0 where the driver is known.',
  },
  {
    exchange: 'storage: POST /1.0/storage-pools/sp/volumes/custom {"name":"xxx*',
    at: 'outcome',
    ours: '"400 Name must be 1-63 characters long"',
    stock: '"200"',
    reason: NAMES,
  },
  { exchange: 'storage: GET /1.0/storage-pools/sp #3', at: 'body.metadata.description', ours: '"y"', stock: '""', reason: PATCH },
  { exchange: 'storage: a pool in use', at: 'body.metadata.description', ours: '"y"', stock: '""', reason: PATCH },
  {
    exchange: 'storage: GET /1.0/storage-pools/s*/volumes/custom/*',
    at: 'body.metadata.description',
    ours: '"z"',
    stock: '""',
    reason: PATCH,
  },
  {
    exchange: 'storage: POST /1.0/storage-pools/sp/volumes/custom {*"name":"missing"*',
    at: 'outcome',
    ours: '"404 Storage pool volume not found"',
    stock: '"202, then: Failed generating volume copy config: *',
    reason: 'A copy without an existing source is refused at once.',
  },
  {
    exchange: 'storage: GET /1.0/storage-pools/sp/volumes/custom/u/files?path=/',
    at: 'outcome',
    ours: '"200"',
    stock: '"404 not found"',
    reason: LATER_ROUTES,
  },
  { exchange: 'storage: GET /1.0/storage-pools/sp/volumes/custom/u/sftp', at: 'status', ours: '400', stock: '404', reason: LATER_ROUTES },
  {
    exchange: 'storage: GET /1.0/storage-pools/sp/volumes/custom/u/sftp',
    at: 'body.error',
    ours: '"Missing or invalid upgrade header"',
    stock: '"not found"',
    reason: LATER_ROUTES,
  },
  {
    exchange: 'networks: *',
    at: 'body.error',
    ours: '"Invalid option for network * (removed*',
    stock: '"Invalid option for network *',
    reason: 'Keys of LXD that Incus removed: ours says so.',
  },
  {
    exchange: 'networks: POST /1.0/networks {"name":"..",*',
    at: 'body.error',
    ours: '"Invalid network name \\"..\\""',
    stock: '"Network interface \\"..\\" already exists"',
    reason: '6.0 looks for the name below /sys/class/net, where .. is a directory.',
  },
  {
    exchange: 'networks: PATCH /1.0/network-*',
    at: 'outcome',
    ours: '"200"',
    stock: '"\\"socket hang up\\""',
    reason: '6.0 crashes in the handler when a PATCH has no configuration, and drops the connection.',
  },
  {
    exchange: 'networks: GET /1.0/network-zones/zone.example* #2',
    at: 'body.metadata.description',
    ours: '"y"',
    reason: 'The result of the previous PATCH, in which 6.0 crashed.',
  },
  {
    exchange: 'networks: POST /1.0/network-zones/zone.example/records {"name":"r"}',
    at: 'body.error',
    ours: '"The network zone record already exists"',
    stock: '"UNIQUE constraint failed*',
    reason: '6.0 shows its SQL.',
  },
  {
    exchange: 'networks: POST /1.0/network-integrations/i {"name":"j"}',
    at: 'events*',
    reason: '6.0 announces a renamed integration as deleted, under its new name.',
  },
];
