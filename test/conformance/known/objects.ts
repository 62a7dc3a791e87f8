import type { KnownDifference } from './known-difference.js';

const NAMES =
  'Names that this project forbids everywhere: with control characters or NUL, or of more than 63 characters. Incus stores ' +
  'some of them, and cannot address all of those afterwards.';

const PATCH = 'Incus clears a description that is not in the PATCH; ours keeps it, like every other field.';

const MULTIPART = 'Incus writes the end of the multipart body twice.';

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
    reason: 'Incus has two texts for this failure; ours uses that of PUT.',
  },
  {
    exchange: 'profiles: BREW /1.0/profiles ""',
    at: '*',
    reason: 'The HTTP parser of Node knows the registered methods only and answers 400 before there is a request.',
  },
  {
    exchange: 'projects: GET /1.0/projects/default/access',
    at: 'body.metadata*',
    reason: 'Incus lists clients that are restricted to the project a second time, as viewers, and those of metrics not at all.',
  },
  {
    exchange: 'projects: after PATCH of one key',
    at: 'body.metadata.*',
    reason:
      'Incus treats PATCH of a project as PUT of its configuration: a request with one key removes all features, and with them the default profile. Ours keeps keys that are not in the request.',
  },
  {
    exchange: 'images: POST /1.0/images with*',
    at: '*',
    ours: '"Unsupported compression"',
    stock: '"EOF"',
    reason: 'An empty upload: Incus reports the failed read, ours its consequence.',
  },
  {
    exchange: 'images: POST /1.0/images with null',
    at: 'outcome',
    ours: '"202, then: Unsupported compression"',
    stock: '"\\"socket hang up\\""',
    reason: 'Incus crashes in the handler and drops the connection.',
  },
  {
    exchange: 'images: POST /1.0/images {}',
    at: 'outcome',
    ours: '"400 Invalid images JSON"',
    stock: '"\\"socket hang up\\""',
    reason: 'Incus crashes in the handler and drops the connection.',
  },
  {
    exchange: 'images: upload metadata alone',
    at: '*',
    ours: '"Invalid multipart image"',
    stock: '"EOF"',
    reason: 'A missing part: Incus reports a failed read, ours names the part.',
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
    reason: 'The same failure; Incus adds the name of its function.',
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
    reason: 'Incus sends the event only for images in one file, not for those in two.',
  },
  {
    exchange: 'storage: POST /1.0/storage-pools {"name":"xxx*',
    at: 'body.error',
    ours: '"Name must be 1-63 characters long"',
    stock: '"Unknown driver"',
    reason: 'Name and driver are wrong; ours complains about the name first, and so does Incus where the driver is known.',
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
    exchange: 'networks: *',
    at: 'body.error',
    ours: '"Invalid option for network * (removed*',
    stock: '"Invalid option for network *',
    reason: 'Keys of LXD that Incus removed: ours says so.',
  },
  {
    exchange: 'networks: PATCH /1.0/network-*',
    at: 'outcome',
    ours: '"200"',
    stock: '"\\"socket hang up\\""',
    reason: 'Incus crashes in the handler when a PATCH has no configuration, and drops the connection.',
  },
  {
    exchange: 'networks: GET /1.0/network-zones/zone.example* #2',
    at: 'body.metadata.description',
    ours: '"y"',
    reason: 'The result of the previous PATCH, in which Incus crashed.',
  },
  {
    exchange: 'networks: POST /1.0/network-integrations/i {"name":"j"}',
    at: 'events*',
    reason: 'Incus announces a renamed integration as deleted, under its new name.',
  },
  {
    exchange: 'images: POST /1.0/images/${image}/secret {}',
    at: 'body.metadata.metadata.expiresAt',
    ours: 'absent',
    reason: 'The secret of an image has no expiry here: it ends when it is used, or with its operation.',
  },
  {
    exchange: 'images: DELETE /1.0/images/${image} *',
    at: 'events.*',
    reason: 'Ours also announces the aliases that are deleted with an image.',
  },
  {
    exchange: 'storage: * /1.0/storage-pools/sp/volumes/custom/u/snapshots*',
    at: 'events.*.source',
    stock: '*/default_u/*',
    reason: "The events of a volume's snapshots have its address in the API. Incus has its name on disk there.",
  },
];
