/** What the code cannot tell about query parameters. One that a handler reads and this table lacks fails the generator. */

const [text, flag, integer] = [{ type: 'string' }, { type: 'boolean' }, { type: 'integer' }];

/** By name, or by the last segment of a path and the name. @type {Record<string, [schema: object, description: string]>} */
const QUERY = {
  'all-projects': [flag, 'Lists the objects of all projects, if they belong to projects.'],
  check: [text, 'Only the check of this name.'],
  entitlement: [text, 'An entitlement to check on `object`.'],
  filter: [text, 'Keeps the objects that match, such as `status eq Running`.'],
  force: [flag, 'Proceeds although the server would otherwise refuse.'],
  format: [text, 'The format of the memory dump. Default: `elf`.'],
  instance: [text, 'Only those of this instance.'],
  'instance-type': [text, '`container` or `virtual-machine`.'],
  instance_type: [text, 'The same as `instance-type`.'],
  limit: [integer, 'The maximum number of entries.'],
  local: [flag, 'For cluster members: only the events of this member.'],
  mode: [text, 'Overrides `cluster.evacuate` of the instances.'],
  name: [{ type: 'array', items: text }, 'Only the instances with these names.'],
  object: [text, 'The object of the entitlements.'],
  path: [text, 'The path of the file.'],
  project: [text, 'The project, for objects that belong to one.'],
  range: [text, '`hour` (the default), `day`, `month` or `year`.'],
  recursion: [integer, '0: a list has URLs. 1: it has objects. 2, or 1 for a single object: with state, snapshots and backups.'],
  resumes: [flag, 'Closes the stream when lifecycle events were lost, so that the client resumes with `since`.'],
  reuse: [flag, 'For an instance: joins the NBD session that is open.'],
  route: [text, 'A route, as `HOST[/PATH]`. A list then has the routes of that host, and waits for their check `request`.'],
  'stack-id': [integer, 'The request fails if the stack of this name has a different ID.'],
  volumes: [flag, 'Deletes the volumes of the stack too.'],
  secret: [text, 'A secret of an operation, which admits an untrusted client.'],
  server: [text, 'The URL of the image server.'],
  since: [integer, 'The revision of the last event that the client has.'],
  status: [text, 'Only the operations that ended with this status.'],
  target: [text, 'The cluster member that the request is about. For a new or moved instance also `@GROUP`.'],
  timeout: [integer, 'Seconds to wait. Default: no limit.'],
  user: [text, 'Only the entries of this user.'],
  writable: [flag, 'For a volume: allows writes.'],
  'backups?name': [text, 'Only the backups of this instance or volume.'],
  'backups?pool': [text, 'Only the backups of volumes in this pool.'],
  'backups?type': [text, 'Only the backups of this type.'],
  'console?type': [text, '`log` (the default), or `vga` for a screenshot.'],
  'events?type': [text, 'Event types, separated by commas: `logging`, `operation`, `lifecycle`, `network-acl`.'],
  'x-departs': [flag, 'Between members: the target of this migration takes the volume, and the source then removes its files.'],
  'x-allow-root': [flag, 'Also make a change that lets the holder of a role become root of the servers.'],
  'x-force': [flag, 'Kills the instance first, if it runs.'],
  'x-path': [text, 'A path that the client will use. It is refused if it is on a disk of a stopped container. May be repeated.'],
  'x-successor': [text, 'A member that gets its cluster groups, and its place in `replication.members`.'],
  'x-once': [flag, 'Only one member of a cluster serves the series of projects.'],
  'x-count-snapshots': [flag, 'With `recursion=2`: `x_snapshot_count` instead of `snapshots` and `backups`.'],
  'x-without-users': [flag, 'Leaves `used_by` empty.'],
  'x-wanted': [text, 'For cluster members: the types to send at first. Each message on the stream replaces them.'],
  'x-audit?after': [integer, 'Only the entries after this ID.'],
  'x-audit?before': [integer, 'Only the entries before this ID.'],
  'output?stdout': [integer, 'The `end` of `stdout` in an earlier reply. Default: 0.'],
  'output?stderr': [integer, 'The same for `stderr`.'],
  'output?reader': [
    text,
    'A random name of the client. For 30 seconds, the command waits instead of dropping output after these positions.',
  ],
  'x-output?after': [text, 'The `cursor` of an earlier reply, or 0 for the oldest output. Default: the newest MiB.'],
  'x-output?tail': [integer, 'Only that many lines at the end.'],
  'x-output?times': [flag, 'Adds the time of each line.'],
  'x-operations?before': [text, 'Only the operations that ended before this time, in RFC 3339.'],
};

/** Those without a path in {@link QUERY}. */
export const SHARED_PARAMETERS = Object.fromEntries(
  Object.entries(QUERY).flatMap(([name, [schema, description]]) =>
    name.includes('?') ? [] : [[name, { name, in: 'query', description, schema }]],
  ),
);

/** @param {string} path @param {string} name */
export function queryParameter(path, name) {
  const [schema, description] = QUERY[`${path.split('/').at(-1)}?${name}`] ?? [];
  if (schema !== undefined) return { name, in: 'query', description, schema };
  if (name in SHARED_PARAMETERS) return { $ref: `#/components/parameters/${name}` };
  throw new Error(`Describe the query parameter "${name}" in ${import.meta.filename}`);
}
