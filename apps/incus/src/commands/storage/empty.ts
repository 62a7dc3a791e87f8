import { EMPTY_POOL_URL, type EmptyPoolPost } from '@incus/api/server/task.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { command } from '../../cli/command.js';
import { printLine } from '../../output/stdio.js';
import { runTask, TASK_FLAGS } from '../objects/task.js';

export const empty = command({
  name: 'empty',
  usage: '[<remote>:]<pool> <target-pool>',
  short: 'Move everything in a storage pool to a different one',
  long: `Move everything in a storage pool to a different one

Instances, volumes, buckets and replicas of all projects move, and profiles
follow. Instances with data in the pool restart, one instance or stack at a
time. After an interruption, the same command goes on with what is left.`,
  example: `incus storage empty default fast --dry-run
    Show what would move to the pool "fast", and what would restart.`,
  arity: [2, 2],
  flags: TASK_FLAGS,
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    const body: EmptyPoolPost = { pool: name, target_pool: args[1]! };
    const isDone = await runTask(cli, client, { url: EMPTY_POOL_URL, body, activity: 'Emptying the pool' }, flags);
    if (isDone && !cli.quiet)
      printLine(`Storage pool ${name} is empty. To delete it, run: ${shellCommand('incus', 'storage', 'delete', args[0]!)}`);
  },
});
