import type { InstanceSnapshot, InstanceSnapshotPut } from '@incus/api/instances/instance-snapshot.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { CodedError } from '../coded-error.js';
import { command, group } from '../cli/command.js';
import { dryRun, printPlan } from './transfer/dry-run.js';
import { boolFlag, columnsFlag, formatFlag } from '../cli/flags.js';
import { ifFound } from '../cli/if-found.js';
import { watchOperation } from '../cli/wait.js';
import { confirmDeletion } from '../input/confirm-deletion.js';
import { splitOnce } from '../input/key-values.js';
import { expiryFlag, expiryOfFlags } from '../input/snapshot-expiry.js';
import type { Column } from '../output/columns.js';
import { parseColumns, rowsOf, yesNo } from '../output/columns.js';
import { isZeroTime, localDateOrEmpty } from '../output/dates.js';
import { Progress } from '../output/progress.js';
import { checkListFormat, printListing, yamlOf } from '../output/render.js';
import { print } from '../output/stdio.js';
import { yamlFromStdin } from './objects/create.js';
import { lookAt } from '../config/looking.js';
import { rewindFields, rewindPolicy } from './transfer/rewind-policy.js';

const snapshotUrl = (instance: string, snapshot: string): string => path`/1.0/instances/${instance}/snapshots/${snapshot}`;

async function removeSnapshot(client: IncusClient, instance: string, snapshot: string): Promise<void> {
  await (await client.operation('DELETE', snapshotUrl(instance, snapshot))).wait();
}

const create = command({
  name: 'create',
  aliases: ['add'],
  usage: '[<remote>:]<instance> [<snapshot name>]',
  short: 'Create instance snapshot',
  long: `Create instance snapshots

With --stateful, the snapshot includes the running state: process memory, TCP
connections and so on. The instance needs migration.stateful=true.`,
  example: `incus snapshot create u1 snap0
    Create a snapshot of "u1" called "snap0".

incus snapshot create u1 snap0 < config.yaml
    Create a snapshot of "u1" called "snap0" with the configuration from "config.yaml".`,
  arity: [1, 2],
  flags: {
    stateful: boolFlag("Whether or not to snapshot the instance's running state"),
    expiry: expiryFlag,
    'no-expiry': boolFlag('Ignore any configured auto-expiry for the instance'),
    reuse: boolFlag('If the snapshot name already exists, delete and create a new one'),
  },
  async run({ cli, args, flags }) {
    const wanted = expiryOfFlags(flags);
    const input = await yamlFromStdin<InstanceSnapshotPut>('InstanceSnapshotPut');
    const { remote, name } = cli.config.parseRemote(args[0]!);
    const [instance, inName] = splitOnce(name, '/');
    if (name.includes('/') && args[1] !== undefined) throw new CodedError('snapshot-name', `Invalid instance name: ${name}`);
    const snapshot = args[1] ?? inName;
    const client = await cli.server(remote);
    if (flags.reuse && snapshot !== '' && (await ifFound(client.get(snapshotUrl(instance, snapshot)))) !== undefined)
      await removeSnapshot(client, instance, snapshot);
    const expiry = isZeroTime(input.expires_at) ? null : input.expires_at;
    const body = { name: snapshot, stateful: flags.stateful, expires_at: wanted ?? expiry };
    const url = path`/1.0/instances/${instance}/snapshots`;
    await watchOperation(client, Progress.timed(cli.quiet, 'Creating snapshot'), { method: 'POST', url, body });
  },
});

const remove = command({
  name: 'delete',
  aliases: ['rm'],
  usage: '[<remote>:]<instance> <snapshot name>',
  short: 'Delete instance snapshots',
  arity: [2, 2],
  flags: { interactive: boolFlag('Require user confirmation', 'i') },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (flags.interactive) {
      await lookAt(client, path`/1.0/instances/${name}/snapshots/${args[1]!}`);
      confirmDeletion(`Remove snapshot ${args[1]!} from ${name} (yes/no): `);
    }
    await removeSnapshot(client, name, args[1]!);
  },
});

const DEFAULT_COLUMNS = 'nTEs';
const COLUMNS: Readonly<Record<string, Column<InstanceSnapshot>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  T: { name: 'TAKEN AT', show: (it) => localDateOrEmpty(it.created_at) || ' ' },
  E: { name: 'EXPIRES AT', show: (it) => localDateOrEmpty(it.expires_at) || ' ' },
  s: { name: 'STATEFUL', show: (it) => yesNo(it.stateful) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]<instance>',
  short: 'List instance snapshots',
  long: `List instance snapshots

Default column layout: nTEs

Columns (-c):
  n - Name
  T - Taken At
  E - Expires At
  s - Stateful`,
  arity: [1, 1],
  flags: { format: formatFlag(), columns: columnsFlag(DEFAULT_COLUMNS) },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    const { value } = await client.get<InstanceSnapshot[]>(path`/1.0/instances/${name}/snapshots`, { query: { recursion: 1 } });
    const columns = parseColumns(COLUMNS, flags.columns);
    const header = columns.map((column) => column.name);
    // In the server's order, which is that of their age.
    printListing(flags.format, { header, rows: rowsOf(columns, value ?? []), raw: value, type: '[]InstanceSnapshot' });
  },
});

const rename = command({
  name: 'rename',
  usage: '[<remote>:]<instance> <old snapshot name> <new snapshot name>',
  short: 'Rename instance snapshots',
  arity: [3, 3],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    const body = { name: args[2]!, migration: false, target: null };
    await (await client.operation('POST', snapshotUrl(name, args[1]!), body)).wait();
  },
});

const restore = command({
  name: 'restore',
  usage: '[<remote>:]<instance> <snapshot name>',
  short: 'Restore instance snapshots',
  long: `Restore instance from snapshots

With --stateful, the running state is restored as well. A container can then
repeat random numbers that it has used since the snapshot.`,
  example: `incus snapshot restore u1 snap0
    Restore instance u1 to snapshot snap0`,
  arity: [2, 2],
  flags: {
    stateful: boolFlag("Whether or not to restore the instance's running state from snapshot (if available)"),
    diskonly: boolFlag('Restore the files, and keep the current configuration'),
    'rewind-policy': rewindPolicy,
    'dry-run': dryRun,
  },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (flags.diskonly) await client.requireExtension('instance_snapshot_disk_only_restore');
    const snapshot = args[1]!.includes('/') ? args[1]! : `${name}/${args[1]!}`;
    const policy = await rewindFields(client, flags, { x_policy: 'rewind' });
    const body = {
      architecture: '',
      config: null,
      devices: null,
      ephemeral: false,
      profiles: null,
      restore: snapshot,
      stateful: flags.stateful,
      ...(flags.diskonly ? { disk_only: true } : {}),
      ...policy,
      description: '',
    };
    const url = path`/1.0/instances/${name}`;
    if (flags['dry-run'])
      return printPlan(client, url, { action: 'restore', snapshot, stateful: flags.stateful, disk_only: flags.diskonly, ...policy });
    await watchOperation(client, Progress.timed(cli.quiet, 'Restoring snapshot'), { method: 'PUT', url, body });
  },
});

const show = command({
  name: 'show',
  usage: '[<remote>:]<instance> <snapshot>',
  short: 'Show instance snapshot configuration',
  arity: [2, 2],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    const { value } = await client.get<InstanceSnapshot>(snapshotUrl(name, args[1]!));
    print(yamlOf(value, 'InstanceSnapshot'));
  },
});

export const snapshot = group({
  name: 'snapshot',
  short: 'Manage instance snapshots',
  commands: [create, remove, list, rename, restore, show],
});
