import { expect, test } from '@jest/globals';
import { layoutIn } from './saved-state.js';

const LAYOUT = { ports: 13, topology: { cpus: 1, maxcpus: 2 }, memoryBytes: 2 ** 30, places: { 'dev-incus_root': { scsiId: 0 } } };
const header = (changes: object): string => JSON.stringify({ format: 'incus-machine-state-1', layout: { ...LAYOUT, ...changes } });

test('a state without machine type and memory slots, as earlier versions saved it, is read', () => {
  expect(layoutIn(header({}))).toEqual(LAYOUT);
});

test('a state adds no options to QEMU, and a damaged one is refused', () => {
  expect(layoutIn(header({ topology: { ...LAYOUT.topology, dies: 2 } }))).toEqual(LAYOUT);
  for (const text of [header({ machineType: 'kernel=/etc/hosts' }), header({ ports: 1e9 }), 'null', 'QEVM'])
    expect(() => layoutIn(text)).toThrow('start it without the state');
});

test('a state of a newer version is refused by name, without the advice to discard it', () => {
  expect(() => layoutIn('{"format":"incus-machine-state-3"}')).toThrow('version 3 of the format "vm-state"');
});
