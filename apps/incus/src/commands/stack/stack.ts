import { group } from '../../cli/command.js';
import { down, move, rollback, start, stop, update } from './actions.js';
import { list, show } from './list.js';
import { logs } from './logs.js';
import { cat, edit, history, up } from './source.js';
import { convert } from './convert.js';

export const stack = group({
  name: 'stack',
  short: 'Manage the stacks of Compose files',
  long: `Manage the stacks of Compose files

"incus apply -f compose.yaml" creates or changes a stack.`,
  commands: [cat, convert, down, edit, history, list, logs, move, rollback, show, start, stop, up, update],
});
