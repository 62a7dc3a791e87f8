import { messageOf } from '@incus/base/fault.js';
import type { EventStream } from '@incus/client/event-stream.js';
import type { RunningOperation } from '@incus/client/running-operation.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { eventsFor, waitFor } from '../../cli/wait.js';
import { askBool } from '../../input/ask.js';
import { quoted } from '../../output/go-text.js';
import { Progress } from '../../output/progress.js';
import { memberUrl } from './member.js';
import { printNotices } from './notices.js';
import { lookAt } from '../../config/looking.js';

const force = boolFlag('Force evacuation without user confirmation', 'f');

export const evacuate = command({
  name: 'evacuate',
  aliases: ['evac'],
  usage: '[<remote>:]<member>',
  short: 'Evacuate cluster member',
  long: `Evacuate cluster member

Its instances are moved or stopped, as cluster.evacuate of each says. Those with
migration.stateful=true keep their memory. A container that cannot keep it is
restarted, with a warning.`,
  arity: [1, 1],
  flags: { force, action: textFlag('Force a particular evacuation action') },
  run: ({ cli, args, flags }) => changeState(cli, args[0]!, 'evacuate', flags.force, flags.action),
});

export const restore = command({
  name: 'restore',
  usage: '[<remote>:]<member>',
  short: 'Restore cluster member',
  arity: [1, 1],
  flags: { force, action: textFlag('With "skip", bring the member online without starting or moving instances') },
  run: ({ cli, args, flags }) => changeState(cli, args[0]!, 'restore', flags.force, flags.action),
});

async function changeState(cli: Cli, argument: string, action: 'evacuate' | 'restore', forced: boolean, mode: string): Promise<void> {
  const { client, name } = await cli.resource(argument).catch((error: unknown) => {
    throw new Error(`Failed to parse servers: ${messageOf(error)}`, { cause: error });
  });
  if (name === '') throw new Error('Missing cluster member name');
  if (!forced) await lookAt(client, memberUrl(name));
  if (!forced && !askBool(`Are you sure you want to ${action} cluster member ${quoted(name)}? (yes/no) [default=no]: `, 'no')) return;
  const progress = Progress.timed(cli.quiet, `${action === 'restore' ? 'Restoring' : 'Evacuating'} cluster member`);
  let events: EventStream | undefined;
  try {
    events = await eventsFor(client, progress);
    let operation: RunningOperation;
    try {
      operation = await client.operation('POST', `${memberUrl(name)}/state`, { action, mode }, { events });
    } catch (error) {
      throw new Error(`Failed to update cluster member state: ${messageOf(error)}`, { cause: error });
    }
    const { metadata } = await waitFor(operation, progress);
    progress.done();
    printNotices(metadata);
  } finally {
    events?.close();
    progress.done();
  }
}
