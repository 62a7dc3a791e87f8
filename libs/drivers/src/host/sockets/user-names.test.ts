import { expect, test } from '@jest/globals';
import { NOBODY } from '../programs/confinement.js';
import { UserNames } from './user-names.js';

test('a silent directory server holds only its own users', async () => {
  const answers: ((line: string) => void)[] = [];
  const names = new UserNames(() => new Promise((resolve) => answers.push(resolve)));
  const waiting = [names.learn(7_654_321), names.learn(7_654_321)];
  await Promise.all([names.learn(0), names.learn(NOBODY)]);
  expect([0, NOBODY, 7_654_321].map((uid) => names.of(uid))).toEqual(['root', 'nobody', 'uid=7654321']);
  expect(answers).toHaveLength(1);
  answers[0]?.('ann@example.org:*:7654321:100::/home/ann:/bin/sh\n');
  await Promise.all(waiting);
  expect(names.of(7_654_321)).toBe('ann@example.org');
});
