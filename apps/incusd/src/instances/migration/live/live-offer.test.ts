import { expect, jest, test } from '@jest/globals';
import {
  CRIU_NONE,
  CRIU_VM,
  decodeHeader,
  encodeHeader,
  type MigrationHeader,
} from '@incus/drivers/storage/transport/migration-messages.js';
import { checkLiveAnswer, checkLiveOffer, liveFields } from './live-offer.js';

const VM = { expandedConfig: { 'limits.cpu': '2' }, expandedDevices: { root: { type: 'disk', path: '/', pool: 'one' } } };
const header = (more: Partial<MigrationHeader>): MigrationHeader =>
  decodeHeader(encodeHeader({ fs: 4, isShifted: false, snapshotNames: [], snapshots: [], indexHeaderVersion: 1, ...more }));
const peer = { hangUp: (): void => undefined };

test('a stock source gets no answer, only a reason that fits into the close of a websocket', () => {
  const hangUp = jest.fn<(reason: Error) => void>();
  expect(() => checkLiveOffer({ hangUp }, header({ criu: CRIU_VM }), VM)).toThrow('Use --stateless');
  expect(hangUp).toHaveBeenCalledTimes(1);
  expect(Buffer.byteLength(hangUp.mock.calls[0]?.[0].message ?? '')).toBeLessThanOrEqual(123);
});

test('a stock target is refused', () => {
  expect(() => checkLiveAnswer(header({ criu: CRIU_VM }))).toThrow('Use --stateless');
  expect(() => checkLiveAnswer(header(liveFields(VM)))).not.toThrow();
});

test('a different pool and a default that is spelled out are the same hardware', () => {
  const here = {
    expandedConfig: { ...VM.expandedConfig, 'security.secureboot': 'true' },
    expandedDevices: { root: { ...VM.expandedDevices.root, pool: 'two' } },
  };
  expect(checkLiveOffer(peer, header(liveFields(VM)), here)).toBe(true);
});

test('each difference of the hardware is named', () => {
  const here = { expandedConfig: {}, expandedDevices: { ...VM.expandedDevices, eth0: { type: 'nic' } } };
  expect(() => checkLiveOffer(peer, header(liveFields(VM)), here)).toThrow('these differ: limits.cpu, device "eth0".');
});

test('memory is accepted only when both the request and a valid offer say so', () => {
  expect(checkLiveOffer(peer, header({ criu: CRIU_NONE }), VM)).toBe(false);
  expect(() => checkLiveOffer(peer, header(liveFields(VM)), undefined)).toThrow('does not say "live"');
  expect(() => checkLiveOffer(peer, header({ criu: CRIU_VM, liveHardware: '[' }), VM)).toThrow('invalid description');
});

test('a root disk of a different size is refused before anything is sent', () => {
  const here = { ...VM, expandedDevices: { root: { ...VM.expandedDevices.root, size: '20GiB' } } };
  expect(() => checkLiveOffer(peer, header(liveFields(VM)), here)).toThrow('the size of the root disk');
});
