import { type ApplyObject, bareObject } from '@incus/api/server/apply.js';
import type { YamlValue } from '../yaml-value.js';
import { oneOf, prefixed, requireKnownKeys } from './known-keys.js';
import { servicesOf, type Stack } from './stack.js';

/** A custom volume, or a directory of the server that the file declares as a volume. */
export type StackVolume = { readonly object: ApplyObject; readonly isExternal: boolean } | { readonly directory: string };

const MOUNT_ADVICE = 'Mount it on the server, and use that directory; for memory, use "tmpfs" in the service';

export const defaultPool = ({ server }: Stack): string | undefined =>
  Object.values(server.profileDevices).find(({ type, path }) => type === 'disk' && path === '/')?.['pool'];

/** @param value Its declaration, which may be empty. */
export function volumeObject(stack: Stack, name: string, value: YamlValue): ApplyObject {
  const own = value.get('x-incus');
  requireKnownKeys(own, ['pool', 'config']);
  const pool = own.get('pool').text() || defaultPool(stack);
  const config = { ...prefixed('user.', value.get('labels').textMap()), ...own.get('config').textMap() };
  return {
    ...bareObject('volume', name),
    pool: pool ?? value.fail('the default profile has no root disk, so the volume has no pool. Set x-incus.pool'),
    config,
    exclusive: true,
  };
}

function boundDirectory(options: YamlValue): string {
  const [flags, device] = [options.get('o').text().split(','), options.get('device')];
  requireKnownKeys(options, ['type', 'o', 'device']);
  if (!flags.some((flag) => /^r?bind$/.test(flag)) || flags.some((flag) => !/^(r?bind|rw|defaults)$/.test(flag)))
    options.fail(`only "o: bind" is supported. ${MOUNT_ADVICE}`);
  return device.text() === '' ? device.fail('expected the path of a directory') : device.text();
}

const isMounted = (stack: Stack, key: string): boolean =>
  [...servicesOf(stack).values()].some((service) =>
    service
      .get('volumes')
      .items()
      .some((mount) => mount.get('source').text() === key),
  );

/** A volume that no service mounts is created too, so that pruning keeps its data. @returns Undefined if there is nothing to create for it. */
export function volumeOf(stack: Stack, key: string, value: YamlValue): StackVolume | undefined {
  const [options, isExternal] = [value.get('driver_opts'), value.get('external').flag()];
  const hasOptions = options.entries().size > 0;
  requireKnownKeys(value, ['name', 'external', 'driver', 'driver_opts', 'labels']);
  if ((hasOptions || !['', 'local'].includes(value.get('driver').text())) && !isMounted(stack, key)) return undefined;
  oneOf(value.get('driver'), ['local'], `Choose a pool with x-incus.pool. Or: ${MOUNT_ADVICE}`);
  if (hasOptions) return { directory: boundDirectory(options) };
  const name = value.get('name').text();
  const object = volumeObject(stack, name || (isExternal ? key : `${stack.name}_${key}`), value);
  // As in Docker, a volume of a fixed name may exist already.
  return { object: { ...object, exclusive: name === '' }, isExternal };
}
