import type { Participant } from '../../core/changes/participant.js';

export const HISTORY: Participant = {
  tables: [],
  instance: {
    rename: { follow: 'The usage history stays with the instance. Operations and audit records keep the name of their time' },
    move: { follow: 'Each member keeps the usage of the time in which it had the instance' },
    copy: { ignore: 'A copy begins a history of its own' },
    restore: { ignore: 'The history is not part of a snapshot' },
    delete: { follow: '`UsageSweeper` removes the usage history. Operations and audit records expire by their age' },
  },
  volume: 'Volumes have no usage history',
};
