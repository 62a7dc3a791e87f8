/** The evacuation of a member that will not return: everything moves with its volumes, and keeps its power state. */
import type { MovableInstance } from '@incus/scheduler/evacuation.js';

/** As the mode of an evacuation in the database. No request can name it. */
export const RETIREMENT = 'retire';

export const asRetiring = (instance: MovableInstance): MovableInstance => ({
  ...instance,
  policy: instance.canMoveLive && instance.bound === undefined ? 'auto' : 'refresh-migrate',
  startsByItself: false,
});
