import { describe, expect, test } from '@jest/globals';
import { readMetadataFile } from '../image/packing/image-metadata.js';
import { parseMetadataYaml } from './metadata-yaml.js';

test('everything there is', async () => {
  const text = `
architecture: x86_64
creation_date: 1620655439
expiry_date: 1620685757
properties:
  os: Ubuntu
  release: 12.10
  serial: 0123
  variant: yes
  empty:
templates:
  /etc/hosts:
    when: [create, copy]
    create_only: yes
    template: hosts.tpl
    properties: { a: 1 }
    uid: 1000
    mode: 0644
  /etc/motd:
    when: start
    template: motd.tpl
  /etc/nothing:
unknown: { ignored: true }
`;
  expect(await readMetadataFile(text)).toEqual({
    architecture: 'x86_64',
    creation_date: 1_620_655_439,
    expiry_date: 1_620_685_757,
    // Spelled as written, whatever YAML makes of it.
    properties: { os: 'Ubuntu', release: '12.10', serial: '0123', variant: 'yes', empty: '' },
    templates: {
      '/etc/hosts': {
        when: ['create', 'copy'],
        create_only: true,
        template: 'hosts.tpl',
        properties: { a: '1' },
        uid: '1000',
        mode: '0644',
      },
      '/etc/motd': { when: ['start'], create_only: false, template: 'motd.tpl', properties: {} },
      '/etc/nothing': null,
    },
  });
});

test('JSON is YAML', () => {
  expect(parseMetadataYaml('{"architecture": "aarch64", "properties": {"os": "x"}}')).toMatchObject({
    architecture: 'aarch64',
    properties: { os: 'x' },
  });
});

test('anchors, aliases and keys given twice', () => {
  const text = 'architecture: x\nproperties: &p\n  a: 1\n  a: 2\ntemplates:\n  /x: { when: [start], template: t, properties: *p }\n';
  expect(parseMetadataYaml(text).templates['/x']?.properties).toEqual({ a: '2' });
});

test('merge keys, and files as Windows saves them', () => {
  const text = '# c\r\nx: &x {os: Debian, variant: yes}\r\nproperties:\r\n  <<: *x\r\n  release: 12\r\n';
  const properties = { os: 'Debian', variant: 'yes', release: '12' };
  for (const file of [text, Buffer.from(`\ufeff${text}`), Buffer.from(`\ufeff${text}`, 'utf16le')])
    expect(parseMetadataYaml(file)).toMatchObject({ properties });
});

test.each(['1700000000', '1_700_000_000', '1700000000.0', '1700000000.75', '1.7e9', '0x6553F100'])('%s is a time', (written) => {
  expect(parseMetadataYaml(`creation_date: ${written}`).creation_date).toBe(1_700_000_000);
});

describe('refused', () => {
  const bomb = `a: &a [x,x,x,x,x,x,x,x,x]\n${Array.from(
    { length: 9 },
    (_one, i) =>
      `b${i}: &b${i} [${Array(9)
        .fill(i === 0 ? '*a' : `*b${i - 1}`)
        .join(',')}]`,
  ).join('\n')}`;
  test.each([
    ['no map', '[]'],
    ['nothing', ''],
    ['broken YAML', 'a: [b'],
    ['text for a number', 'creation_date: soon'],
    ['a time beyond all bounds', 'creation_date: 1e99'],
    ['a list for a map', 'properties: [a]'],
    ['a map for text', 'properties: { a: { b: c } }'],
    ['text for a truth', 'templates: { /x: { create_only: perhaps } }'],
    ['a document that grows without bound', bomb],
    ['more properties than anybody can want', `properties: {${Array.from({ length: 10_001 }, (_, at) => `k${at}: v`).join(', ')}}`],
  ])('%s', (_what, text) => {
    expect(() => parseMetadataYaml(text)).toThrow('Could not parse metadata.yaml');
  });

  test('images that lack what every image has', async () => {
    await expect(readMetadataFile('architecture: x86_64')).rejects.toThrow('Missing creation date');
    await expect(readMetadataFile('architecture: pdp11\ncreation_date: 1')).rejects.toThrow("Architecture isn't supported: pdp11");
  });
});
