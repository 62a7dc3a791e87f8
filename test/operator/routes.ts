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
const REPOSITORY = '/1.0/x-backup-repositories/{name}';

export const ROUTES_WITHOUT_STEP: Readonly<Record<string, readonly string[]>> = {
  'Identities and rights hold no data of instances; the access matrix tests them': [
    '* /1.0/certificates*',
    '* /1.0/x-auth/*',
    '* /1.0/x-shares*',
    'PUT /1.0/cluster/certificate',
  ],
  'They change the server, an image, a project, a pool or a repository itself, and nothing in it': [
    '* /1.0',
    '* /1.0/images*',
    'POST /1.0/projects*',
    'POST /1.0/storage-pools',
    `* ${POOL}`,
    ...['/1.0/projects/{name}', REPOSITORY, '/1.0/cluster/members/{name}'].flatMap((path) => [`PUT ${path}`, `PATCH ${path}`]),
    '* /1.0/warnings/{id}',
  ],
  'The rounds of tenants delete projects with their content': ['DELETE /1.0/projects/{name}'],
  'It makes the token of the step "join"': ['POST /1.0/cluster/members'],
  'They open a connection or delete a log': [`* ${INSTANCE}/console`, `POST ${INSTANCE}/port-forward`, `DELETE ${INSTANCE}/logs/{file}`],
  'They need a running QEMU': [`POST ${INSTANCE}/bitmaps`, `* ${VOLUME}/bitmaps*`],
  'It needs an ACME CA; route-certificates.test.ts has one': ['POST /1.0/x-route-orders'],
  'They need OVN': ['* /1.0/network-integrations*', '* /1.0/networks/{name}/peers*'],
  'A cluster refuses them': ['POST /1.0/networks/{name}', 'POST /1.0/x-host/reboot'],
  'They change no instance, volume or network': [
    'POST /1.0/x-verify',
    'DELETE /1.0/x-route-locks',
    'POST /1.0/x-plans/*',
    'POST /1.0/*/x-plan',
    'DELETE /1.0/x-reboot',
    ...['verify', 'unlock'].map((verb) => `POST ${REPOSITORY}/${verb}`),
  ],
  'Groups only decide where later instances and replicas go': ['* /1.0/cluster/groups*'],
  'The other members overrule a wrong clock, so there is none to accept': ['POST /1.0/x-clock/accept'],
  'Notification targets refer to no object': ['* /1.0/x-notification-targets*'],
  'They need hosts that stay off; replication-power.test.ts has those': [
    'POST /1.0/cluster/x-shutdown',
    'POST /1.0/cluster/members/{name}/x-mark-off',
  ],
  'It is a step of the rounds with a protected stack': ['POST /1.0/x-tasks/empty-pool'],
  'The rounds need all three members; tasks.test.ts retires one': ['POST /1.0/x-tasks/retire-member'],
  'They need a lost cluster or a second version': ['* /1.0/x-backup-recovery*', '* /1.0/x-upgrade/*'],
  'Operations end before the operator could name them; a kill interrupts them instead': ['DELETE /1.0/operations/{id}'],
};
