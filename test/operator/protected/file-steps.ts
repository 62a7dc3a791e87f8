/** Edits of the file, and changes by hand that the file then follows. */
import assert from 'node:assert/strict';
import { LOCAL_POOLS } from '../world.js';
import type { ProtectedStack, ProtectedSteps } from './protected-stack.js';
import { type FileVolume, newVolume, type StackFile, withChange } from './stack-file.js';

const SERVICES_MAX = 4;

const anyVolume = (stack: ProtectedStack): FileVolume => newVolume(stack.freshName(), stack.random.pick(LOCAL_POOLS));

const addService = (stack: ProtectedStack): Promise<void> =>
  stack.apply([...stack.file, { name: stack.freshName(), release: 1, volume: stack.random.chance(0.5) ? anyVolume(stack) : undefined }]);

function removeService(stack: ProtectedStack): Promise<void> {
  const [first, ...others] = stack.file;
  const removed = stack.random.pick(others);
  return stack.apply([first, ...others.filter((one) => one !== removed)]);
}

async function relocateVolume(stack: ProtectedStack, place: (volume: FileVolume) => FileVolume): Promise<void> {
  const service = stack.random.pick(stack.file.filter(({ volume }) => volume !== undefined));
  assert(service.volume !== undefined);
  const from = service.volume;
  const to = place(from);
  const target = `--target ${stack.member}`;
  await stack.incus(
    'stack stop shop',
    from.pool === to.pool
      ? `storage volume rename ${from.pool} ${from.name} ${to.name} ${target}`
      : `storage volume move ${from.pool}/${from.name} ${to.pool}/${to.name} --destination-target ${stack.member}`,
  );
  await stack.apply(withChange(stack.file, service, { volume: to }));
}

export const FILE_STEPS: ProtectedSteps = {
  'add a service': [4, (stack) => (stack.file.length < SERVICES_MAX ? addService(stack) : removeService(stack))],
  'remove a service': [5, (stack) => (stack.file.length > 1 ? removeService(stack) : addService(stack))],
  'rename a service in the file': [
    3,
    (stack) => stack.apply(withChange(stack.file, stack.random.pick(stack.file), { name: stack.freshName() })),
  ],
  'give a service a new volume': [
    1,
    (stack) => stack.apply(withChange(stack.file, stack.random.pick(stack.file), { volume: anyVolume(stack) })),
  ],
  'move a volume to a different pool': [
    3,
    (stack) => relocateVolume(stack, (volume) => ({ ...volume, pool: LOCAL_POOLS.find((one) => one !== volume.pool) ?? '' })),
  ],
  'empty the pools, and fill them again': [
    0.5,
    async (stack) => {
      await stack.incus('storage empty default other --yes');
      await stack.requireRunning();
      await stack.incus('storage empty other default --yes');
      const moved = (file: StackFile, service: StackFile[number]): StackFile =>
        withChange(file, service, { volume: service.volume && { ...service.volume, pool: 'default' } });
      await stack.apply(stack.file.reduce(moved, stack.file));
    },
  ],
  'rename a volume of a stack': [2, (stack) => relocateVolume(stack, (volume) => ({ ...volume, name: stack.freshName() }))],
  'delete a service by hand': [3, (stack) => stack.incus(`delete --force ${stack.anyInstance}`).then(() => stack.apply())],
  'rename an instance, and back': [
    2,
    async (stack) => {
      const name = stack.anyInstance;
      await stack.incus('stack stop shop', `rename ${name} renamed`, 'stack start shop');
      await stack.eventually('the replica', async () =>
        assert.match(await stack.incus('protection list -f csv -c nf'), /^renamed,AUTOMATIC/m),
      );
      await stack.incus('stack stop shop', `rename renamed ${name}`, 'stack start shop');
    },
  ],
};
