import type { Participant } from '../../core/changes/participant.js';
import type { EgressService } from './egress.service.js';

export const egressRefusals = (egress: EgressService): Participant => ({
  tables: [],
  instance: {
    rename: { ignore: 'They are among the logs of the instance' },
    move: { ignore: 'They belong to one start on one member' },
    copy: { ignore: 'A copy has none' },
    restore: { ignore: 'They stay until the next start' },
    delete: {
      follow: 'The latest go to the operation history first, so a client finds them at every moment',
      around: ({ object }, run) => egress.keepInHistory(object).then(() => run([])),
    },
  },
  volume: 'Volumes make no connections',
});
