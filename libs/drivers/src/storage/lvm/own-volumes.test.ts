import { expect, test } from '@jest/globals';
import type { PoolSpec, VolumeContent } from '../contract/specs.js';
import { ownVolumes } from './own-volumes.js';

const IMAGE = `images_${'a'.repeat(64)}`;
const [OURS, THEIRS] = ['incus-ts:fast', 'incus-ts:slow'];

const volume = (name: string, tags: readonly string[] = [], thinPool = 'IncusThinPool') => ({ name, origin: '', thinPool, tags });
const poolWith = (config: PoolSpec['config'] = {}, rows: Readonly<Record<string, VolumeContent>> = {}): PoolSpec => ({
  name: 'fast',
  driver: 'lvm',
  config,
  path: '/pool',
  storedVolume: (ref) => {
    const content = rows[ref.diskName];
    return content === undefined ? undefined : { ...ref, content, config: {} };
  },
});
const claimed = (...args: Parameters<typeof ownVolumes>): string[] => ownVolumes(...args).map(({ name }) => name);

test('a pool claims volumes of its own thin pool only, or of none', () => {
  const volumes = [
    ...['IncusThinPool', 'other', 'containers_thick'].map((name) => volume(name, [], '')),
    volume('containers_thin'),
    volume('containers_other', [], 'other'),
    volume('containers_cached', [], '[fast_cpool]'),
  ];
  expect(claimed(poolWith(), [OURS], volumes)).toEqual(['containers_thin']);
  expect(claimed(poolWith({ 'lvm.use_thinpool': 'false' }), [OURS], volumes)).toEqual(['containers_thick', 'containers_cached']);
});

test('in a shared group a volume needs the tag of the pool, or a row', () => {
  const stored = ['containers_stored', 'containers_stored-s', 'former_containers.stored'];
  const volumes = [
    volume('containers_ours', [OURS]),
    volume('containers_theirs', [THEIRS]),
    volume('staging_copy--0123456789abcdef', [THEIRS]),
    ...[...stored, 'containers_backup', IMAGE].map((name) => volume(name)),
  ];
  const rows = { stored: 'filesystem', theirs: 'filesystem' } as const;
  expect(claimed(poolWith({}, rows), [OURS, THEIRS], volumes)).toEqual(['containers_ours', ...stored]);
  expect(claimed(poolWith({ 'lvm.vg.force_reuse': 'true' }, rows), [OURS], volumes)).toEqual(['containers_ours', ...stored, IMAGE]);
});

test('files whose name ends in .iso or .block are no disk', () => {
  const rows = { 'default_a.iso': 'filesystem', 'default_b.iso': 'iso', default_c: 'filesystem', default_d: 'block' } as const;
  const files = [
    ...['containers_web-s.block', 'containers_web-s.iso', 'custom_default_a.iso', 'custom_default_c-s.block'],
    ...['virtual-machines_v-s.block', 'virtual-machines_v-s.iso', 'virtual-machines_v-t'],
  ];
  const disks = [
    ...['custom_default_b.iso', 'custom_default_d.block', 'custom_default_d-s.iso.block'],
    ...['virtual-machines_v-s.block.block', 'virtual-machines_v-s.iso.block', 'virtual-machines_v-t.block'],
  ];
  const volumes = [...[...files, ...disks].map((name) => volume(name)), volume('custom_default_e.block', [OURS, 'incus-ts-files'])];
  const own = ownVolumes(poolWith({}, rows), [OURS], volumes);
  expect(own.filter(({ diskPlace }) => diskPlace === undefined).map(({ name }) => name)).toEqual([...files, 'custom_default_e.block']);
  expect(own.filter(({ diskPlace }) => diskPlace !== undefined).map(({ name }) => name)).toEqual(disks);
});
