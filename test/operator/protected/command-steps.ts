/** A step for each command of `incus stack`. `convert` needs a single server, so it is in `beginnings.ts`. */
import assert from 'node:assert/strict';
import type { ProtectedStack, ProtectedSteps } from './protected-stack.js';
import { instanceOf, type StackFile, withChange, withNextRelease } from './stack-file.js';

const anyService = (stack: ProtectedStack): string => stack.random.pick(stack.file).name;

/** The last service gets a version that cannot start. */
const broken = (file: StackFile): StackFile => withChange(file, file.at(-1) ?? file[0], { cannotStart: true });

const failUpdate = (stack: ProtectedStack, file: StackFile, flags = ''): Promise<void> =>
  assert.rejects(stack.apply(broken(file), `apply -f $PWD/shop --yes ${flags}`), /protect/i);

/** Does the work, writes new data, and rolls both back. */
async function rollBack(stack: ProtectedStack, work: () => Promise<unknown>, flags = ''): Promise<void> {
  const before = stack.content;
  await work();
  stack.checkContent();
  await stack.incus(`stack rollback shop --yes ${flags}`);
  stack.content = before;
}

export const COMMAND_STEPS: ProtectedSteps = {
  'read a stack': [
    4,
    async (stack) => {
      assert.equal(await stack.incus('stack cat shop'), stack.textOf(stack.file));
      const names = await stack.incus('stack config shop --services');
      assert.deepEqual(names.trim().split('\n').sort(), stack.file.map(({ name }) => name).sort());
      assert.match(await stack.incus('stack list -f csv'), /^shop,RUNNING/);
      await stack.incus('stack show shop', 'stack history shop', 'stack logs shop --tail 1');
    },
  ],
  'run a command in a service': [3, (stack) => stack.incus(`stack exec shop ${anyService(stack)} true`)],
  'run a temporary container': [2, (stack) => stack.incus(`stack run shop ${anyService(stack)} true`)],
  'stop and start a stack': [4, (stack) => stack.incus('stack stop shop', 'stack start shop')],
  'restart a service': [4, (stack) => stack.incus(`stack restart shop ${anyService(stack)}`)],
  'move a stack': [4, (stack) => stack.incus(`stack move shop --target ${stack.otherMember}`)],
  'set a key of a stack': [
    4,
    async (stack) => {
      const keep = stack.random.pick(['', '2', '5', '3d']);
      await stack.incus(keep === '' ? 'stack unset shop backups.keep' : `stack set shop backups.keep=${keep}`);
      assert.equal(await stack.incus('stack get shop backups.keep'), `${keep}\n`);
      await stack.promise();
    },
  ],
  'set a key of a service that restarts': [
    3,
    (stack) => {
      const name = stack.anyInstance;
      return Promise.all([stack.incus(`restart ${name}`), stack.incus(`config set ${name} user.note=${stack.freshName()}`)]);
    },
  ],
  'take a stack down and up': [
    4,
    async (stack) => {
      await stack.incus('stack down shop');
      await (stack.random.chance(0.5) ? stack.apply() : stack.apply(stack.file, 'stack up shop'));
    },
  ],
  'recreate a service': [1, (stack) => stack.apply(stack.file, `stack up shop ${anyService(stack)} --force-recreate`)],
  'update the files of a stack': [1, (stack) => stack.apply(withNextRelease(stack.file))],
  'edit the stored file': [
    1,
    (stack) => stack.apply(withNextRelease(stack.file, [stack.random.pick(stack.file)]), 'stack edit shop --yes'),
  ],
  'update the images of a stack': [1, (stack) => stack.updateImage('stack update shop')],
  'pull the images of a stack': [1, (stack) => stack.updateImage('stack pull shop', 'stack up shop')],
  'fail an update': [3, (stack) => failUpdate(stack, withNextRelease(stack.file))],
  'roll back the data that a failed update has kept': [
    3,
    async (stack) => {
      if (stack.file.length === 1) await stack.apply([...stack.file, { name: stack.freshName(), release: 1 }]).then(() => stack.check());
      await rollBack(stack, async () => {
        const processOf = (): Promise<string> => stack.incus(`list ^${instanceOf(stack.file[0])}$ -f csv -c p`);
        const before = await processOf();
        await failUpdate(stack, withNextRelease(stack.file, stack.file.slice(-1)));
        assert.equal(await processOf(), before, 'the process of an unchanged service');
      });
    },
  ],
  // The key that keeps the service from starting is policy.
  'roll back a failure that was left': [
    2,
    (stack) =>
      rollBack(
        stack,
        () => failUpdate(stack, withNextRelease(stack.file), '--no-rollback').then(() => forgetBuilds(stack)),
        '--rewind-policy',
      ),
  ],
  'roll back an update of the images': [1, (stack) => rollBack(stack, () => stack.updateImage('stack update shop'))],
  'protect a stack between an update and its rollback': [
    1,
    (stack) =>
      rollBack(stack, async () => {
        assert.match(await stack.incus('protection disable shop'), /replica/i);
        await stack.apply(withNextRelease(stack.file));
        await stack.protect();
      }),
  ],
};

function forgetBuilds(stack: ProtectedStack): void {
  stack.content = { ...stack.content, builds: {} };
}
