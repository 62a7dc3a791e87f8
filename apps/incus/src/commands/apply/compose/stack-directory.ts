import { STACK_SET_PREFIX, type Stack } from '@incus/api/server/stack.js';
import type { StackSource } from '@incus/api/server/stack-source.js';
import type { Input } from '@incus/client/compose/described.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { ifFound } from '../../../cli/if-found.js';
import { realPathOf } from './local-trees.js';

/** Many directories are named `docker` or `deploy`. @throws Error if the stack that is named after this one came from a different one */
export async function requireSameDirectory(client: IncusClient, { set, source, isNamedAfterDirectory }: Input): Promise<void> {
  if (isNamedAfterDirectory !== true || source === undefined) return;
  const name = set.slice(STACK_SET_PREFIX.length);
  const stack = await ifFound(client.get<Stack>(path`/1.0/x-stacks/${name}`));
  const newest = stack?.value.revisions?.find(({ has_source }) => has_source);
  if (newest === undefined) return;
  const { directory } = (await client.get<StackSource>(path`/1.0/x-stacks/${name}/revisions/${String(newest.revision)}`)).value;
  const isOnDisk = directory.startsWith('/');
  if (isOnDisk && realPathOf(directory) === realPathOf(source.directory)) return;
  throw new Error(
    `Nothing was changed. The stack ${name} was applied from ${isOnDisk ? directory : 'the console'}, not from ${source.directory}. ` +
      `If this is a different application, give it a "name" in its Compose file. If it is the same one, write "name: ${name}" there, or run "incus apply --stack ${name}" once`,
  );
}
