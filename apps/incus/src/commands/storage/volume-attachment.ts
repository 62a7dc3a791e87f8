import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Command } from '../../cli/command.js';
import { command } from '../../cli/command.js';
import { devicesOf } from '../config/device.js';
import { addDevice, deviceToDetach } from '../network/attachment.js';
import { parseVolume, volumeUrlOf } from './volume-name.js';

type Owner = 'instance' | 'profile';

/** After pool, volume and owner: nothing, a path, or a device name and a path. */
function deviceNameAndPath(args: readonly string[]): [name: string, path: string] {
  if (args.length === 5) return [args[3]!, args[4]!];
  return [args[1]!, args[3] ?? ''];
}

function attachCommand(owner: Owner): Command {
  return command({
    name: owner === 'instance' ? 'attach' : 'attach-profile',
    usage: `[<remote>:]<pool> <volume> <${owner}> [<device name>] [<path>]`,
    short: `Attach new custom storage volumes to ${owner}s`,
    arity: [3, 5],
    async run({ cli, args }) {
      const { client, name: pool } = await cli.resource(args[0]!);
      if (pool === '') throw new Error('Missing pool name');
      const [device, mountPath] = deviceNameAndPath(args);
      const { type, name } = parseVolume(args[1]!);
      if (type !== 'custom') throw new Error('Only "custom" volumes can be attached to instances');
      const disk: Record<string, string> = { type: 'disk', pool, source: name };
      if (owner === 'instance' || (await hasFiles(client, pool, name))) disk['path'] = mountPath;
      await addDevice(client, owner, args[2]!, device, disk);
    },
  });
}

/** Block volumes are not mounted, so they have no path. */
async function hasFiles(client: IncusClient, pool: string, name: string): Promise<boolean> {
  const { value } = await client.get<StorageVolume>(volumeUrlOf(pool, 'custom', name));
  return value.content_type !== 'block';
}

function detachCommand(owner: Owner): Command {
  return command({
    name: owner === 'instance' ? 'detach' : 'detach-profile',
    usage: `[<remote>:]<pool> <volume> <${owner}> [<device name>]`,
    short: `Detach custom storage volumes from ${owner}s`,
    arity: [3, 4],
    async run({ cli, args }) {
      const { client, name: pool } = await cli.resource(args[0]!);
      if (pool === '') throw new Error('Missing pool name');
      const devices = await devicesOf(client, owner, args[2]!);
      const isVolume = (device: Readonly<Record<string, string>>): boolean =>
        device['type'] === 'disk' && device['pool'] === pool && device['source'] === args[1];
      const device = deviceToDetach(devices.own, args[3], isVolume, 'No device found for this storage volume');
      delete devices.own[device];
      await devices.save();
    },
  });
}

export const attach = attachCommand('instance');
export const attachProfile = attachCommand('profile');
export const detach = detachCommand('instance');
export const detachProfile = detachCommand('profile');
