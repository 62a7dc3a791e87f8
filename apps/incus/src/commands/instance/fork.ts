import type { Instance } from '@incus/api/instances/instance.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { beginFork, forkNames } from '@incus/client/resources/instance-forks.js';
import { command } from '../../cli/command.js';
import { boolFlag, intFlag, listFlag, textFlag } from '../../cli/flags.js';
import { waitFor } from '../../cli/wait.js';
import { parseKeyValues } from '../../input/key-values.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';

export const fork = command({
  name: 'fork',
  usage: '[<remote>:]<instance> [<name>...]',
  short: 'Start copies of an instance as it is now',
  long: `Start copies of an instance as it is now

All forks get the files of one instant, but no memory or processes. Each has its own volumes, addresses and host name.
The command prints their names.`,
  example: `incus fork base --count 10
    Start ten forks of "base"

incus fork base try1 try2 --share cache
    Start two forks that keep using the volume of the disk "cache"`,
  arity: [1, -1],
  flags: {
    count: intFlag('Number of forks (default: one for each name, or else one)', { kind: 'uint32' }),
    config: listFlag('Config key/value to apply to the forks', 'c'),
    lifetime: textFlag('Time until the forks expire, such as 30m or 7d'),
    share: listFlag('Disk whose volume or host path the forks share with their parent'),
    without: listFlag('Device that the forks do not get'),
    ephemeral: boolFlag('Delete each fork when it stops', 'e'),
    'no-start': boolFlag('Leave the forks stopped'),
  },
  async run({ cli, args: [parent = '', ...names], flags, given }) {
    if (given.has('count') && flags.count === 0) throw new Error('--count must be at least 1');
    const { client, name } = await cli.resource(parent);
    if (name === '') throw new Error('Missing instance name');
    const operation = await beginFork(client, name, {
      names,
      count: flags.count,
      config: Object.fromEntries((flags.config ?? []).flatMap((entry) => Object.entries(parseKeyValues([entry])))),
      devices: await replacedDevices(client, name, flags.share ?? [], flags.without ?? []),
      lifetime: flags.lifetime || undefined,
      ephemeral: flags.ephemeral,
      start: !flags['no-start'],
    });
    const forks = forkNames(operation);
    await waitFor(operation, new Progress(true));
    for (const one of forks) printLine(one);
  },
});

async function replacedDevices(
  client: IncusClient,
  parent: string,
  shared: readonly string[],
  omitted: readonly string[],
): Promise<DevicesMap> {
  if (shared.length + omitted.length === 0) return {};
  const { value } = await client.get<Instance>(path`/1.0/instances/${parent}`);
  const entries = [...shared, ...omitted].map((name) => {
    const device = value.expanded_devices?.[name];
    if (device === undefined) throw new Error(`Instance ${quoted(parent)} has no device ${quoted(name)}`);
    return [name, omitted.includes(name) ? { type: 'none' } : device] as const;
  });
  return Object.fromEntries(entries);
}
