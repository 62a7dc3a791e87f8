import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { changeProtection } from './change.js';

const USAGE = '[<remote>:]<instance or stack> [[<remote>:]<instance>...]';
const STACK = boolFlag('The name is that of a stack, also if an instance has it too');
const DRY_RUN = boolFlag('Print the plan, and change nothing');

export const enable = command({
  name: 'enable',
  usage: USAGE,
  short: 'Make a stack or instances survive the loss of their server',
  long: `Make a stack or instances survive the loss of their server

Keeps a replica of each instance on a second server, and turns on healing. The
command prints its plan, and ends when every instance would fail over. If a
step fails, it undoes the others. Keys that are set already stay.

It also schedules backups of them and of the server, and makes the first ones.
A single server gets only those. A stack passes all of it on to later services.`,
  example: `incus protection enable web db --address 10.0.0.100 --port 80
    Protect both, and lead port 80 of a floating address to "web"

incus protection enable shop
    Replicate the stack "shop", and back it up every day`,
  arity: [1, -1],
  flags: {
    address: textFlag('Floating address that leads to the first instance'),
    port: listFlag('Port of that address, such as 80, 443:8443 or 53/udp; can be repeated'),
    members: textFlag('Members or @groups that keep a replica, separated by commas (default: one other server)'),
    interval: textFlag('Age that a replica should not exceed (default: 3s on btrfs and zfs, else 1m)'),
    stack: STACK,
    service: textFlag('Service of the stack that the address leads to (default: the one that starts last)'),
    repository: textFlag('Backup repository (default: the only one)'),
    schedule: textFlag('Schedule for the backups (default: @daily)'),
    'no-backups': boolFlag('Make and schedule no backups'),
    'no-replicas': boolFlag('Make and schedule only backups'),
    'dry-run': DRY_RUN,
  },
  run({ cli, args, flags }) {
    const { address, port: ports = [], members, interval, service, repository, schedule } = flags;
    if ((address === '') !== (ports.length === 0)) throw new Error('--address and --port must be used together');
    const without = { no_backups: flags['no-backups'], no_replicas: flags['no-replicas'] };
    return change(cli, args, { action: 'enable', address, ports, members, interval, service, repository, schedule, ...without }, flags);
  },
});

export const disable = command({
  name: 'disable',
  usage: USAGE,
  short: 'Stop replicating a stack or instances, and delete their replicas',
  long: `Stop replicating a stack or instances, and delete their replicas

The instances keep running. Healing and backups stay on, and a floating address
stays unless you name it.`,
  arity: [1, -1],
  flags: { address: textFlag('Also stop forwarding this address to the instances'), stack: STACK, 'dry-run': DRY_RUN },
  run: ({ cli, args, flags }) =>
    change(cli, args, { action: 'disable', address: flags.address, ports: [], members: '', interval: '' }, flags),
});

async function change(
  cli: Cli,
  args: readonly string[],
  wish: Omit<ProtectionPost, 'instances'>,
  flags: Record<'stack' | 'dry-run', boolean>,
): Promise<void> {
  const resources = await Promise.all(args.map((argument) => cli.resource(argument)));
  const [first] = resources;
  if (first === undefined || resources.some(({ name }) => name === '')) throw new Error('Missing instance name');
  if (resources.some(({ remote }) => remote !== first.remote)) throw new Error('All instances must be of one remote');
  if (flags.stack && resources.length > 1) throw new Error('--stack takes one name');
  const names = flags.stack ? { instances: [], stack: first.name } : { instances: resources.map(({ name }) => name) };
  await changeProtection(cli, first.client, { ...wish, ...names }, { isDryRun: flags['dry-run'] });
}
