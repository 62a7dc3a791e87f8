/** How the stack of a round comes to be protected in a cluster of this version. */
import { REPOSITORY } from '../world.js';
import type { ProtectedStack } from './protected-stack.js';
import { instanceOf, UPLOADS, withChange, withNextRelease } from './stack-file.js';

export interface Beginning {
  /** The first member is a single server at first. */
  readonly isSingle: boolean;
  /** The members and the client are of the previous release at first. */
  readonly isReleased: boolean;
}

export async function begin(stack: ProtectedStack, { isSingle, isReleased }: Beginning): Promise<void> {
  const { cluster } = stack;
  cluster.images.publish();
  if (isSingle) cluster.write(`shop/${UPLOADS.path}/logo`, 'logo');
  await stack.apply(isSingle ? withChange(stack.file, stack.file[0], { hasUploads: true }) : stack.file);
  if (!isSingle && !isReleased) return stack.protect();
  if (isSingle) await stack.incus(`stack convert shop ${UPLOADS.path}`);
  else await stack.requireRunning();
  await (isSingle ? stack.scheduleOnService() : stack.protect());
  stack.checkContent();
  // The stack brings a backup and a rollback point along.
  await stack.backUp(`backup create ${REPOSITORY} ${instanceOf(stack.file[0])}`);
  stack.checkContent();
  const before = stack.content;
  await stack.apply(withNextRelease(stack.file));
  if (isReleased) await upgrade(stack);
  if (isSingle) await formCluster(stack);
  await stack.check();
  await stack.incus('stack rollback shop --yes');
  stack.content = before;
}

async function upgrade(stack: ProtectedStack): Promise<void> {
  stack.script.push('# the members are upgraded from the previous release');
  await stack.cluster.upgrade();
}

async function formCluster(stack: ProtectedStack): Promise<void> {
  stack.script.push('# the server forms a cluster');
  await stack.cluster.form();
  await stack.protect(true);
}
