import type { Participant } from '../../core/changes/participant.js';

export const ENDS: Participant = {
  tables: ['instances_ends'],
  instance: {
    rename: { ignore: 'They refer to the ID' },
    move: { ignore: 'They refer to the ID' },
    copy: { ignore: 'A copy has never run' },
    restore: { ignore: 'They are not part of the content' },
    delete: { follow: 'The deletion keeps them under the name' },
  },
  volume: 'Volumes do not run',
};
