import { messageOf } from '@incus/base/fault.js';
import { StatusCode } from '@incus/api/values/envelope.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Instance, InstanceRebuildPost } from '@incus/api/instances/instance.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import type { ImageUpdate } from '@incus/api/images/image-updates.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { dryRun, printPlan, requirePossible } from '../transfer/dry-run.js';
import { boolFlag, listFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';
import { imageUpdates, UPDATES_EXTENSION } from './image-updates.js';
import { guessImage, resolveImage, tryAddresses } from './image-source.js';

export const rebuild = command({
  name: 'rebuild',
  usage: '[<remote>:]<image> [<remote>:]<instance>',
  short: 'Rebuild instances',
  long: `Wipe the instance root disk and re-initialize with a new image (or empty volume).

With --force or --update, a running instance gets its old root disk and configuration back if the new image does not start,
exits at once or does not become healthy. Servers without the extension x_instance_updates cannot do that.
Such an update is refused if it would delete the data in a VOLUME of an OCI image, unless --discard names its path.
For a system container or a VM, --update needs --discard /, because it erases the whole system.`,
  example: `incus rebuild web --update
    Replace the root disk of the application container web by the newest image of its tag.`,
  flags: {
    discard: listFlag('Path whose data the update may delete: a VOLUME of the OCI image, or / for a whole system'),
    'dry-run': dryRun,
    empty: boolFlag('Rebuild as an empty instance'),
    force: boolFlag('If an instance is running, stop it and then rebuild it', 'f'),
    update: boolFlag('Rebuild from the newest image of its own source, also while it runs'),
  },
  arity: [1, 2],
  async run({ cli, args, flags }) {
    const { config } = cli;
    const image = args.length === 2 ? config.parseRemote(args[0]!) : undefined;
    const target = config.parseRemote(args.at(-1)!);
    if (flags.empty && args.length > 1) throw new Error('--empty cannot be combined with an image name');
    if (flags.update && (flags.empty || args.length > 1)) throw new Error('--update cannot be combined with an image name or --empty');
    const client = await cli.server(target.remote);
    if (target.name.includes('/')) throw new Error(`Instance snapshots cannot be rebuilt: ${target.name}`);
    const { value: current } = await client.get<Instance>(path`/1.0/instances/${target.name}`);
    const asUpdate = { x_update: true, x_discard: [...(flags.discard ?? [])] };
    const plan: Send = (rebuild) =>
      printPlan(client, path`/1.0/instances/${target.name}`, { action: 'rebuild', force: flags.force, rebuild });
    const send: Send = flags['dry-run'] ? plan : (body) => post(cli, client, target.name, body);
    if (flags.update) {
      const { source, isCurrent } = await newestImage(client, target.name);
      if (!isCurrent) await send({ source: { type: 'image', mode: 'pull', allow_inconsistent: false, ...source }, ...asUpdate });
      if (!cli.quiet && (isCurrent || !flags['dry-run']))
        printLine(`Instance ${target.name} ${isCurrent ? 'already has' : 'now has'} the newest image of ${source.alias}`);
      return;
    }
    if (!flags.empty && image === undefined) throw new Error('You need to specify an image name or use --empty');
    const named = image && (await guessImage(cli, client, target.remote, image));
    if (flags.force && named !== undefined && (await client.hasExtension(UPDATES_EXTENSION))) {
      // As in Incus, a rebuild from a named image is the request to erase a system.
      const forced = { ...asUpdate, x_discard: [...asUpdate.x_discard, ...(isApplication(current.config) ? [] : ['/'])] };
      try {
        return await rebuildFrom(cli, client, { ...target, send: (body) => send({ ...body, ...forced }) }, named, current);
      } catch (error) {
        // During an upgrade, the member of the instance may not know `x_update` yet.
        if (!messageOf(error).endsWith('Instance must be stopped to be rebuilt')) throw error;
      }
    }
    const stops = flags.force && current.status_code === StatusCode.Running;
    if (stops && isTrue(current.expanded_config?.['security.protection.start'])) throw new Error('Instance has startup protection enabled');
    if (stops && current.ephemeral)
      throw new Error(`Instance "${target.name}" is ephemeral, so the stop before its rebuild would delete it`);
    const restart = stops && !flags['dry-run'];
    const empty = { source: { type: 'none', certificate: '', allow_inconsistent: false } } as const;
    if (restart) await requirePossible(client, path`/1.0/instances/${target.name}`, { action: 'rebuild', force: true, rebuild: empty });
    if (restart) await setState(cli, client, target.name, { action: 'stop', timeout: 0, force: true, stateful: false });
    if (named === undefined) await send(empty);
    else await rebuildFrom(cli, client, { ...target, send }, named, current);
    if (restart) await setState(cli, client, target.name, { action: 'start', timeout: 0, force: false, stateful: false });
  },
});

type Named = Readonly<{ remote: string; name: string }>;
type Send = (body: InstanceRebuildPost) => Promise<unknown>;

async function newestImage(client: IncusClient, name: string): Promise<{ source: NonNullable<ImageUpdate['source']>; isCurrent: boolean }> {
  const [found] = await imageUpdates(client, [name]);
  if (!found?.source || found.status === 'unknown') throw new Error(`Cannot look for an update of ${name}: ${found?.error ?? 'not found'}`);
  return { source: found.source, isCurrent: found.status === 'current' };
}

async function rebuildFrom(
  cli: Cli,
  client: IncusClient,
  target: Named & { readonly send: Send },
  image: Named,
  current: Instance,
): Promise<void> {
  const { source, type, addresses } = await resolveImage(cli, client, target.remote, image);
  const isIncus = cli.config.remotes.get(image.remote)?.protocol === 'incus';
  if (isIncus && type !== 'virtual-machine' && current.type === 'virtual-machine')
    throw new CodedError('container-image', 'Asked for a VM but image is of type container');
  if (addresses === undefined) await target.send({ source });
  else await tryAddresses(addresses, 'Failed instance rebuild', (server) => target.send({ source: { ...source, server } }));
}

const post = (cli: Cli, client: IncusClient, name: string, body: InstanceRebuildPost): Promise<Operation> =>
  runOperation(client, new Progress(cli.quiet), { method: 'POST', url: path`/1.0/instances/${name}/rebuild`, body });

async function setState(cli: Cli, client: IncusClient, name: string, body: object): Promise<void> {
  await runOperation(client, new Progress(cli.quiet), { method: 'PUT', url: path`/1.0/instances/${name}/state`, body });
}
