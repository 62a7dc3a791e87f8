import { StatusCode } from '@incus/api/values/envelope.js';
import type { Instance, InstanceSource } from '@incus/api/instances/instance.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { guessImage, resolveImage, tryAddresses } from './image-source.js';

export const rebuild = command({
  name: 'rebuild',
  usage: '[<remote>:]<image> [<remote>:]<instance>',
  short: 'Rebuild instances',
  long: 'Wipe the instance root disk and re-initialize with a new image (or empty volume).',
  flags: {
    empty: boolFlag('Rebuild as an empty instance'),
    force: boolFlag('If an instance is running, stop it and then rebuild it', 'f'),
  },
  async run({ cli, args, flags, usage }) {
    if (args.length === 0) return usage();
    const { config } = cli;
    const image = args.length === 2 ? config.parseRemote(args[0]!) : undefined;
    const target = args.length > 2 ? { remote: '', name: '' } : config.parseRemote(args.at(-1)!);
    if (flags.empty && args.length > 1) throw new Error('--empty cannot be combined with an image name');
    const client = await cli.server(target.remote);
    if (target.name.includes('/')) throw new Error(`Instance snapshots cannot be rebuilt: ${target.name}`);
    const { value: current } = await client.get<Instance>(path`/1.0/instances/${target.name}`);
    const restart = flags.force && current.status_code === StatusCode.Running;
    if (restart) await setState(cli, client, target.name, { action: 'stop', timeout: 0, force: true, stateful: false });
    if (flags.empty) await post(cli, client, target.name, { type: 'none', certificate: '', allow_inconsistent: false });
    else if (image === undefined) throw new Error('You need to specify an image name or use --empty');
    else await rebuildFrom(cli, client, target, await guessImage(cli, client, target.remote, image), current);
    if (restart) await setState(cli, client, target.name, { action: 'start', timeout: 0, force: false, stateful: false });
  },
});

type Named = Readonly<{ remote: string; name: string }>;

async function rebuildFrom(cli: Cli, client: IncusClient, target: Named, image: Named, current: Instance): Promise<void> {
  const { source, type, addresses } = await resolveImage(cli, client, target.remote, image);
  const isIncus = cli.config.remotes.get(image.remote)?.protocol === 'incus';
  if (isIncus && type !== 'virtual-machine' && current.type === 'virtual-machine')
    throw new Error('Asked for a VM but image is of type container');
  if (addresses === undefined) await post(cli, client, target.name, source);
  else await tryAddresses(addresses, 'Failed instance rebuild', (server) => post(cli, client, target.name, { ...source, server }));
}

const post = (cli: Cli, client: IncusClient, name: string, source: InstanceSource): Promise<Operation> =>
  runOperation(client, new Progress(cli.quiet), { method: 'POST', url: path`/1.0/instances/${name}/rebuild`, body: { source } });

async function setState(cli: Cli, client: IncusClient, name: string, body: object): Promise<void> {
  await runOperation(client, new Progress(cli.quiet), { method: 'PUT', url: path`/1.0/instances/${name}/state`, body });
}
