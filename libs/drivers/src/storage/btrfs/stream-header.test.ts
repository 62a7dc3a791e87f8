import { describe, expect, test } from '@jest/globals';
import { headerYaml, parseHeader, streamFileName } from './stream-header.js';
import { descendants } from './subvolumes.js';

const SUBVOLUMES = [
  { path: '/', snapshot: 's0', readonly: true, uuid: 'u' },
  { path: '/rootfs/a-b/c', snapshot: '', readonly: false, uuid: '' },
];

describe('the header of streams', () => {
  test('survives being read', () => {
    expect(parseHeader(headerYaml(SUBVOLUMES))).toEqual(SUBVOLUMES);
  });

  test.each([
    ['no yaml', '{'],
    ['another form', 'subvolumes: 1'],
    ['a relative path', 'subvolumes: [{path: rootfs, snapshot: "", readonly: true, uuid: ""}]'],
    ['a path upwards', 'subvolumes: [{path: /rootfs/../../x, snapshot: "", readonly: true, uuid: ""}]'],
    ['a path with an empty part', 'subvolumes: [{path: /rootfs//x, snapshot: "", readonly: true, uuid: ""}]'],
  ])('is refused with %s', (_what, text) => {
    expect(() => parseHeader(text)).toThrow('Error parsing optimized backup header file');
  });

  test('names files as the contract does', () => {
    expect(streamFileName('container', { snapshot: '', path: '/' })).toBe('container.bin');
    expect(streamFileName('container', { snapshot: '', path: '/rootfs/a-b/c' })).toBe('container_rootfs-a--b-c.bin');
    expect(streamFileName('container', { snapshot: 's0', path: '/' })).toBe('snapshots/s0.bin');
    expect(streamFileName('custom', { snapshot: 's0', path: '/x' })).toBe('volume-snapshots/s0_x.bin');
  });
});

describe('nested subvolumes in a list', () => {
  const line = (id: number, parent: number, path: string): string => `ID ${id} gen 7 parent ${parent} top level ${parent} path ${path}`;

  test('are those below, outer ones first, whatever the order of the list', () => {
    const listed = [
      line(256, 5, 'containers/c1'),
      line(258, 259, 'a/d/b c'),
      line(259, 256, 'a'),
      line(260, 5, 'containers/c2'),
      line(261, 260, 'x'),
    ];
    expect(descendants(listed.join('\n'), '256')).toEqual(['a', 'a/d/b c']);
    expect(descendants('', '256')).toEqual([]);
  });

  test('that a container named like a line of the list lead nowhere', () => {
    expect(descendants(line(257, 256, `x\n${line(9, 256, '../c2')}\n${line(10, 256, '/etc')}`), '256')).toEqual(['x']);
  });

  test('are not hidden by a forged line with the same ID', () => {
    expect(descendants(`${line(257, 256, 'forged')}\n${line(257, 256, 'real')}`, '256')).toContain('real');
  });
});
