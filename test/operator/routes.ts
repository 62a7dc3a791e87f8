/** The routes that write and are no step, each with its reason. `routes.test.ts` fails for a route that is in neither list. */

/** Whether a request fits a route of `openapi.json`. In the list below, `*` stands for any method or any rest of a path. */
export function matches(route: string, request: string): boolean {
  const pattern = route
    .replaceAll('.', '\\.')
    .replaceAll('*', '.*')
    .replace(/\{\w+\}/g, '[^/]+');
  return new RegExp(`^${pattern}$`).test(request);
}

const INSTANCE = '/1.0/instances/{name}';
const POOL = '/1.0/storage-pools/{poolName}';
const VOLUME = `${POOL}/volumes/{type}/{volumeName}`;
const BUCKET = `${POOL}/buckets/{bucketName}`;
const REPOSITORY = '/1.0/x-backup-repositories/{name}';

export const ROUTES_WITHOUT_STEP: Readonly<Record<string, readonly string[]>> = {
  'Identities and rights hold no data of instances; the access matrix tests them': [
    '* /1.0/certificates*',
    '* /1.0/x-auth/*',
    'PUT /1.0/cluster/certificate',
  ],
  'The operator sets these up once, and every step depends on them': [
    '* /1.0',
    '* /1.0/images*',
    '* /1.0/projects*',
    'POST /1.0/storage-pools',
    `* ${POOL}`,
  ],
  'They change the description or the keys of one object, and no reference to it': [
    ...[
      `${INSTANCE}/snapshots/{name}`,
      `${VOLUME}/snapshots/{name}`,
      BUCKET,
      REPOSITORY,
      '/1.0/networks/{name}',
      '/1.0/cluster/members/{name}',
    ].flatMap((path) => [`PUT ${path}`, `PATCH ${path}`]),
    `* ${BUCKET}/keys*`,
    '* /1.0/warnings/{id}',
  ],
  'They do the same as the route of a step': [
    'PUT /1.0/instances',
    'PATCH /1.0/profiles/{name}',
    `POST ${POOL}/volumes`,
    `PATCH ${VOLUME}`,
    'POST /1.0/cluster/members',
    'POST /1.0/x-protection',
  ],
  'They work inside one instance or volume, where the operator writes its markers itself': [
    ...['bitmaps', 'console', 'debug/repair', 'exec', 'files', 'logs/*', 'metadata*', 'nvram*', 'port-forward'].map(
      (path) => `* ${INSTANCE}/${path}`,
    ),
    `* ${VOLUME}/bitmaps*`,
    `* ${VOLUME}/files`,
  ],
  'The client keeps no export on the server': [INSTANCE, VOLUME, BUCKET].map((path) => `* ${path}/backups/{name}`),
  'They need real traffic or OVN, and hold no data': [
    ...['acls', 'address-sets', 'integrations', 'zones'].map((kind) => `* /1.0/network-${kind}*`),
    ...['forwards', 'load-balancers', 'peers'].map((kind) => `* /1.0/networks/{name}/${kind}*`),
  ],
  'They change nothing': [
    'POST /1.0/x-verify',
    'POST /1.0/x-plans/*',
    'POST /1.0/*/x-plan',
    ...['verify', 'drills', 'unlock'].map((verb) => `POST ${REPOSITORY}/${verb}`),
  ],
  'The model keeps only the latest backup of each name': [
    `DELETE ${REPOSITORY}/backups/{id}`,
    `PATCH ${REPOSITORY}/backups/{id}`,
    `POST ${REPOSITORY}/prune`,
  ],
  'The model has three members with fixed names and no groups': ['POST /1.0/cluster/members/{name}', '* /1.0/cluster/groups*'],
  'The other members overrule a wrong clock, so there is none to accept': ['POST /1.0/x-clock/accept'],
  'Notification targets refer to no object': ['* /1.0/x-notification-targets*'],
  'It is an evacuation, a reboot and a restore, which the operator does itself': ['* /1.0/x-reboot', 'POST /1.0/x-host/reboot'],
  'They need hosts that stay off; replication-power.test.ts has those': [
    'POST /1.0/cluster/x-shutdown',
    'POST /1.0/cluster/members/{name}/x-mark-off',
  ],
  'They need a lost cluster or a second version': ['* /1.0/x-backup-recovery*', '* /1.0/x-upgrade/*'],
  'Operations end before the operator could name them; a kill interrupts them instead': ['DELETE /1.0/operations/{id}'],
};
