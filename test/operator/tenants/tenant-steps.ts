/** What a tenant asks for. Each step can aim at its own project or at that of the other tenant. */
import type { Seeded } from '../../simulation/seeded.js';
import { MEMBERS, REPOSITORY } from '../world.js';
import type { Call } from './tenant-client.js';

export interface Aim {
  readonly random: Seeded;
  /** The project of the request. */
  readonly project: string;
  /** The project that a copy reads from, or that a move leads to. */
  readonly partner: string;
  /** Goes into everything that the tenant writes. */
  readonly secret: string;
  /** The backups that any tenant has made. */
  readonly backups: readonly string[];
}

const VOLUMES = 'storage-pools/default/volumes/custom';
const BUCKETS = 'storage-pools/default/buckets';
export const BACKUPS = `x-backup-repositories/${REPOSITORY}/backups`;

/** Both tenants use the same few names. */
const name = ({ random }: Aim): string => random.pick(['web', 'db']);
const call = ({ project }: Aim, method: Call['method'], path: string, body?: object): Call => ({
  ...{ method, path: `${path}${path.includes('?') ? '&' : '?'}project=${project}` },
  ...(body === undefined ? {} : { body }),
});
const marked = ({ secret }: Aim) => ({ description: secret, config: { 'user.secret': secret } });
const instance = (aim: Aim): string => `instances/${name(aim)}`;
const backup = ({ random, backups }: Aim): string => `${BACKUPS}/${backups.length === 0 ? 'none' : random.pick(backups)}`;

const ROOT = { root: { type: 'disk', path: '/', pool: 'default' } };
const create = (aim: Aim): Call =>
  call(aim, 'POST', 'instances', { name: name(aim), source: { type: 'none' }, devices: ROOT, ...marked(aim) });

export const TENANT_STEPS: Record<string, (aim: Aim) => Call> = {
  create,
  configure: (aim) => call(aim, 'PATCH', instance(aim), marked(aim)),
  rename: (aim) => call(aim, 'POST', instance(aim), { name: name(aim) }),
  copy: (aim) => call(aim, 'POST', 'instances', { name: name(aim), source: { type: 'copy', source: name(aim), project: aim.partner } }),
  'start or stop': (aim) => call(aim, 'PUT', `${instance(aim)}/state`, { action: aim.random.pick(['start', 'stop']), force: true }),
  delete: (aim) => call(aim, 'DELETE', instance(aim)),
  snapshot: (aim) => call(aim, 'POST', `${instance(aim)}/snapshots`, { name: 's' }),
  restore: (aim) => call(aim, 'PUT', instance(aim), { restore: 's' }),
  export: (aim) => call(aim, 'POST', `${instance(aim)}/backups`, { name: 'e' }),
  'delete an export': (aim) => call(aim, 'DELETE', `${instance(aim)}/backups/e`),
  publish: (aim) =>
    call(aim, 'POST', 'images', {
      source: { type: 'instance', name: name(aim) },
      properties: { description: aim.secret },
      aliases: [{ name: name(aim) }],
    }),
  'create from an image': (aim) =>
    call(aim, 'POST', 'instances', { name: name(aim), devices: ROOT, source: { type: 'image', alias: name(aim), project: aim.partner } }),
  'create a profile': (aim) => call(aim, 'POST', 'profiles', { name: name(aim), ...marked(aim) }),
  'delete a profile': (aim) => call(aim, 'DELETE', `profiles/${name(aim)}`),
  'create a volume': (aim) => call(aim, 'POST', `${VOLUMES}?target=${aim.random.pick(MEMBERS)}`, { name: name(aim), ...marked(aim) }),
  'copy a volume': (aim) =>
    call(aim, 'POST', VOLUMES, { name: name(aim), source: { type: 'copy', pool: 'default', name: name(aim), project: aim.partner } }),
  attach: (aim) =>
    call(aim, 'PATCH', instance(aim), { devices: { data: { type: 'disk', pool: 'default', source: name(aim), path: '/data' } } }),
  'delete a volume': (aim) => call(aim, 'DELETE', `${VOLUMES}/${name(aim)}`),
  'create a bucket': (aim) => call(aim, 'POST', BUCKETS, { name: `bucket-${name(aim)}`, ...marked(aim) }),
  'delete a bucket': (aim) => call(aim, 'DELETE', `${BUCKETS}/bucket-${name(aim)}`),
  'back up': (aim) => call(aim, 'POST', BACKUPS, { type: 'instance', name: name(aim) }),
  'restore a backup': (aim) => call(aim, 'POST', `${backup(aim)}/restore`, { name: name(aim) }),
  'delete a backup': (aim) => call(aim, 'DELETE', backup(aim)),
};

/** A tenant has one project, so these have nowhere to go. */
export const FORBIDDEN_STEPS: typeof TENANT_STEPS = {
  'move to a project': (aim) => call(aim, 'POST', instance(aim), { migration: true, project: aim.partner }),
  'move a volume to a project': (aim) =>
    call(aim, 'POST', `${VOLUMES}/${name(aim)}`, { name: name(aim), pool: 'default', project: aim.partner }),
};

/** The lists that hold what a project has. */
export const CONTENTS = [
  'instances?recursion=2',
  ...['profiles', 'images', 'images/aliases', VOLUMES, BUCKETS].map((path) => `${path}?recursion=1`),
];

/** Everything in which a tenant could find a trace of a different one. */
export const READS = [
  ...CONTENTS,
  ...['projects', 'operations', 'x-operations', 'warnings', 'storage-pools', 'x-instances', 'x-protection', 'x-backup-jobs', BACKUPS].map(
    (path) => `${path}?recursion=1`,
  ),
];
