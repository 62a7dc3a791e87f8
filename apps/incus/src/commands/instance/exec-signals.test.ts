import { constants } from 'node:os';
import { expect, test } from '@jest/globals';
import { FORWARDED } from './exec-signals.js';

(process.platform === 'linux' ? test : test.skip)('signals have the numbers of Linux, whatever the client runs on', () => {
  expect(constants.signals).toMatchObject(FORWARDED);
});
