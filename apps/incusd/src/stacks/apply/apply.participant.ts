import type { Participant } from '../../core/changes/participant.js';

const LEAVES_SET = { ignore: 'The mark of a set has the address of its object, so the object at the new address is not pruned' };

const STANCES = {
  rename: LEAVES_SET,
  move: LEAVES_SET,
  copy: LEAVES_SET,
  restore: { ignore: 'The next apply compares the restored configuration with the files' },
  delete: { ignore: 'The next apply creates it again' },
};

export const APPLY: Participant = { tables: [], instance: STANCES, volume: STANCES };
