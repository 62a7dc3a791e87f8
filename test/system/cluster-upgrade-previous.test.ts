import { jest } from '@jest/globals';
import { testRollingUpgrade } from '../fixtures/upgrade/rolling-upgrade.js';

jest.setTimeout(400_000);

testRollingUpgrade('0.4.0');
