import { afterEach, expect, jest, test } from '@jest/globals';
import { killGroup } from './process-group.js';

afterEach(() => void jest.restoreAllMocks());

test('the numbers that mean the own group or every process are never signalled', () => {
  const kill = jest.spyOn(process, 'kill').mockReturnValue(true);
  for (const leader of [0, 1, 4711]) killGroup(leader);
  expect(kill.mock.calls).toEqual([[-4711, 'SIGKILL']]);
});
