import { constants } from 'node:os';
import { expect } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { FORWARDED } from './exec-signals.js';

testIf(process.platform === 'linux', 'needs Linux')('signals have the numbers of Linux, whatever the client runs on', () => {
  expect(constants.signals).toMatchObject(FORWARDED);
});
