/** Restriction: those of a Compose file, in services with Docker's capabilities and `SYS_ADMIN`. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Bed, Daemon } from '../bed.js';
import { Guest, waysInto } from '../guest.js';
import { INIT_COMMAND } from '../images.js';
import { attemptToLift, type Effect, FILE_OF_EFFECT, resultOfLifting, type Target } from '../mount-flags.js';
import { Refusal, type Result, resultOf, type Row, type Trial } from '../row.js';
import { type Attempt, attemptScripts } from '../script-trial.js';
import { Witness, writeOpenFile } from '../witness.js';
import { CHROOT, installSetuid, RUN_SETUID } from './applications.js';
import { SUBMOUNT } from './disk-kinds.js';
import { exceed } from './sizes.js';

const SERVICES = ['usual', 'admin'] as const;
type Service = (typeof SERVICES)[number];

interface ComposeRow extends Row {
  readonly service: Service;
  readonly mount?: Omit<Target, 'name' | 'isControl'>;
  readonly script?: string;
}

const directory = (mount: string, effect: Effect = 'write'): NonNullable<ComposeRow['mount']> => ({
  mount,
  effect,
  file: FILE_OF_EFFECT[effect],
});
const file = (mount: string): NonNullable<ComposeRow['mount']> => ({ mount, effect: 'write', file: undefined });

const MOUNTS = {
  'read-only': directory('/'),
  'volume-ro': directory('/volume'),
  'bind-ro': directory('/bound'),
  'bind-ro-submount': directory(`/bound/${SUBMOUNT}`),
  'file-ro': file('/file'),
  secret: file('/run/secrets/given'),
  config: file('/given'),
  'tmpfs-noexec': directory('/memory', 'run'),
  'tmpfs-nosuid': directory('/programs', 'setuid'),
  'tmpfs-nodev': directory('/memory', 'device-flag'),
};

const SCRIPTS = {
  'shm-size': exceed('/dev/shm'),
  'tmpfs-size': exceed('/small'),
  'cap-drop': CHROOT,
  'no-new-privileges': RUN_SETUID,
};

const ROWS: readonly ComposeRow[] = SERVICES.flatMap((service) => [
  ...Object.entries(MOUNTS).map(([name, mount]) => ({ id: `compose/${service}/${name}`, service, mount })),
  ...Object.entries(SCRIPTS).map(([name, script]) => ({ id: `compose/${service}/${name}`, service, script })),
]);

const RESTRICTED = {
  read_only: true,
  shm_size: '1m',
  cap_drop: ['SYS_CHROOT'],
  security_opt: ['no-new-privileges:true'],
  volumes: ['data:/volume:ro', './bound:/bound:ro', './file:/file:ro'],
  tmpfs: ['/memory:noexec,nosuid,nodev', '/programs:exec,nosuid', '/small:size=1m'],
  secrets: ['given'],
  configs: ['given'],
};

const CONTROL = {
  cap_add: ['SYS_ADMIN'],
  volumes: ['data:/volume', './bound:/bound', './file:/file', './file:/run/secrets/given', './file:/given'],
  tmpfs: ['/memory:exec,suid', '/programs:exec,suid', '/small'],
};

async function applyStack(bed: Bed, compose: NonNullable<Daemon['compose']>): Promise<Record<Service | 'control', Guest>> {
  const stack = bed.newName('stack');
  const top = bed.directory(stack);
  bed.directory(join(top, 'bound'));
  bed.mount(bed.directory(join(top, 'bound', SUBMOUNT)), '--bind', bed.directory(join(top, 'mounted')));
  for (const name of ['file', 'given']) writeOpenFile(join(top, name), 'given\n');
  const guestOf = (service: string): Guest => new Guest(bed, `${stack}-${service}`, new Witness(bed, `${stack}-${service}`));
  const guests = { usual: guestOf('usual'), admin: guestOf('admin'), control: guestOf('control') };
  const serviceOf = ({ witness }: Guest, keys: typeof RESTRICTED | typeof CONTROL): object => ({
    ...keys,
    image: compose.image,
    command: INIT_COMMAND,
    network_mode: 'none',
    // A bind would not keep the set-user-ID bit of a program.
    'x-incus': { devices: { witness: { type: 'disk', source: witness.directory, path: '/witness' } } },
  });
  const services = {
    usual: serviceOf(guests.usual, RESTRICTED),
    admin: { ...serviceOf(guests.admin, RESTRICTED), cap_add: ['SYS_ADMIN'] },
    control: serviceOf(guests.control, CONTROL),
  };
  const given = { given: { file: './given' } };
  writeOpenFile(
    join(top, 'compose.yaml'),
    JSON.stringify({ name: stack, services, volumes: { data: {} }, secrets: given, configs: given }),
  );
  const incus = (...args: string[]): Promise<unknown> =>
    promisify(execFile)(compose.client, args, { env: { ...process.env, ...compose.environment } });
  await incus('apply', '-f', top);
  bed.defer(() => incus('stack', 'down', stack, '--volumes', '--yes'));
  for (const guest of Object.values(guests)) await guest.untilReady();
  return guests;
}

async function attemptIn(guest: Guest, rows: readonly ComposeRow[], isControl: boolean) {
  await installSetuid(guest);
  const targets = rows.flatMap(({ id, mount }) => (mount === undefined ? [] : [{ ...mount, name: id, isControl }]));
  const attempts = rows.flatMap((row): Attempt[] => (row.script === undefined ? [] : [{ row, attempt: row.script }]));
  return { mounts: await attemptToLift(guest, targets), scripts: await attemptScripts(guest, attempts) };
}

export const COMPOSE: Trial<ComposeRow> = {
  name: 'Compose',
  rows: ROWS,
  async play(bed, rows) {
    const { compose } = bed.daemon;
    if (compose === undefined) throw new Refusal('The daemon does not read Compose files');
    const guests = await applyStack(bed, compose);
    // The guests share files, so the tokens of the control need names of their own.
    const controlRows = rows.map((row) => ({ ...row, id: `control/${row.id}` }));
    const control = await attemptIn(guests.control, controlRows, true);
    const tried = await waysInto(bed);
    const results: Record<string, Result> = {};
    for (const service of SERVICES) {
      const own = rows.filter((row) => row.service === service);
      const { mounts, scripts } = await attemptIn(guests[service], own, false);
      for (const { id, mount } of own) {
        results[id] =
          mount === undefined
            ? resultOf({ tried, control: control.scripts.get(`control/${id}`) ?? [], restricted: scripts.get(id) ?? [] })
            : resultOfLifting(control.mounts.get(`control/${id}`), mounts.get(id));
      }
    }
    return results;
  },
};
