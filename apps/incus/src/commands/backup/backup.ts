import { group } from '../../cli/command.js';
import { create } from './create.js';
import { file } from './file.js';
import { list } from './list.js';
import { drill, protect, prune, remove, unlock, unprotect, verify } from './maintenance.js';
import { recover } from './recover.js';
import { repository } from './repository.js';
import { restore } from './restore.js';
import { status } from './status.js';

export const backup = group({
  name: 'backup',
  short: 'Manage backups in restic repositories',
  commands: [create, drill, file, list, protect, prune, recover, remove, repository, restore, status, unlock, unprotect, verify],
});
