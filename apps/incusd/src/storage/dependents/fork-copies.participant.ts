import { forkCopiesOf } from '@incus/db/repositories/storage/fork-copies.js';
import { effect, type Participant, shownVolume } from '../../core/changes/participant.js';
import type { ForkCopyRemoval } from './fork-copy-removal.js';

export const forkCopies = (removal: ForkCopyRemoval): Participant => ({
  tables: [],
  instance: {
    rename: { ignore: 'Their mark has the UUID of the fork' },
    move: { ignore: 'Every member reaches them' },
    copy: { ignore: 'The copy shares them, as it does other custom volumes' },
    restore: { ignore: 'They keep their content' },
    delete: {
      follow: 'They are deleted in the same transaction',
      effects: (view, { object }) =>
        forkCopiesOf(view, object).map((volume) => effect('delete', 'volume', shownVolume(volume), 'made for this fork')),
      around: ({ caller, object }, run) => removal.run(caller, object, run),
    },
  },
  volume: 'The mark does not apply under a different name or in a different pool',
});
