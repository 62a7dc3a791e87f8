import type { RemedyAction } from '@incus/base/remedy.js';
import type { Attempt } from './attempt.js';

const BACK_UP = { before: 'backup create REPOSITORY --stack' };

/** By the command for instances: the words around the name in the command for stacks. */
const FOR_STACKS: ReadonlyMap<string, { readonly before: string; readonly after?: string }> = new Map(
  Object.entries({
    start: { before: 'stack start' },
    stop: { before: 'stack stop' },
    restart: { before: 'stack restart' },
    logs: { before: 'stack logs' },
    delete: { before: 'stack down' },
    rebuild: { before: 'stack update' },
    move: { before: 'stack move', after: '--target MEMBER' },
    exec: { before: 'stack exec', after: 'SERVICE -- COMMAND' },
    export: BACK_UP,
    'snapshot create': BACK_UP,
    'snapshot list': { before: 'stack history' },
    'snapshot restore': { before: 'stack rollback' },
    'config edit': { before: 'stack edit' },
  }),
);

const OF_THE_SERVER = /^incus stack (show|logs) /;

/** The server says that a missing instance is a stack. It cannot know the command, because most begin with the same request. */
export function withStackCommand(action: RemedyAction, { names }: Attempt): RemedyAction {
  const { command = '', entity_url = '' } = action;
  const words = FOR_STACKS.get(names.join(' '));
  if (words === undefined || !entity_url.startsWith('/1.0/x-stacks/') || !OF_THE_SERVER.test(command)) return action;
  const { before, after } = words;
  const start = command.replace(OF_THE_SERVER, `incus ${before} `);
  return { ...action, command: after === undefined ? start : `${start} ${after}` };
}
