import { constants } from 'node:os';
import { expect, test } from '@jest/globals';
import { giveCoreGroup } from './core-scheduling.js';

const answering = (error: number) => (): void => giveCoreGroup(7, { createCoreGroup: () => error });

test('a host without core scheduling or SMT starts guests without a group', () => {
  for (const error of [0, constants.errno.EINVAL, constants.errno.ENODEV]) expect(answering(error)).not.toThrow();
});

test('any other failure stops the start', () => {
  expect(answering(constants.errno.EPERM)).toThrow('Failed to create a core scheduling group for process 7: EPERM');
});
