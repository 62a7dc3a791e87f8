import { group } from '../../cli/command.js';
import { add } from './add.js';
import { ca, certificate } from './certificate.js';
import { list } from './list.js';
import { lock } from './lock.js';
import { logs } from './logs.js';
import { remove } from './remove.js';
import { show } from './show.js';

export const route = group({
  name: 'route',
  short: 'Serve instances at host names, with HTTPS',
  commands: [add, ca, certificate, list, lock, logs, remove, show],
});
