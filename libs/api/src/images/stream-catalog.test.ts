import { describe, expect, test } from '@jest/globals';
import { StreamCatalog } from './stream-catalog.js';
import { imagesOf, parseObject, productPaths } from './stream-products.js';

const hash = (digit: string): string => digit.repeat(64);
const file = (ftype: string, digit: string, more: object = {}): object => ({
  ftype,
  path: `images/${digit}/${ftype}`,
  sha256: hash(digit),
  size: 10,
  ...more,
});

const product = (versions: object, more: object = {}): object => ({
  products: { p: { aliases: 'busy,busy/1', arch: 'amd64', os: 'Busybox', release: '1', release_title: '1', versions, ...more } },
});

const items = (...list: object[]): object => ({ items: Object.fromEntries(list.map((one, at) => [String(at), one])) });

describe('products', () => {
  test('the older names of files count where there are no others', () => {
    const lxd = items(file('lxd.tar.xz', '1', { combined_squashfs_sha256: hash('2') }), file('squashfs', '3'));
    expect(imagesOf(product({ '20240101': lxd }) as never).map(({ image }) => image.fingerprint)).toEqual([hash('2')]);
    const both = items(
      file('lxd.tar.xz', '1', { combined_squashfs_sha256: hash('2') }),
      file('incus.tar.xz', '4', { combined_squashfs_sha256: hash('5') }),
      file('squashfs', '3'),
    );
    expect(imagesOf(product({ '20240101': both }) as never).map(({ image }) => image.fingerprint)).toEqual([hash('5')]);
  });

  test.each([
    ['of an unknown architecture', product({ '20240101': items(file('incus_combined.tar.gz', '1')) }, { arch: 'vax' })],
    ['without a date', product({ '20241301': items(file('incus_combined.tar.gz', '1')), none: items(file('incus_combined.tar.gz', '1')) })],
    ['without a hash of both files', product({ '20240101': items(file('incus.tar.xz', '1'), file('squashfs', '3')) })],
    ['with a hash that is none', product({ '20240101': items(file('incus_combined.tar.gz', '1', { sha256: 'abc' })) })],
    ['with an impossible size', product({ '20240101': items(file('incus_combined.tar.gz', '1', { size: -1 })) })],
    ['of other types', { products: ['x', null, 7], more: null }],
  ])('what is %s is no image', (_what, products) => {
    expect(imagesOf(products as never)).toEqual([]);
  });

  test.each(['../../etc/passwd', '/etc/passwd', 'a/../b', 'a//b', 'https://elsewhere/x', 'a\\b', 'a?b', 'a%2e%2e', 'a\nb'])(
    'a list with a file at %j is refused',
    (path) => {
      const products = product({ '20240101': items(file('incus_combined.tar.gz', '1', { path })) });
      expect(() => imagesOf(products as never)).toThrow('Invalid path');
      const index = { index: { images: { datatype: 'image-downloads', path, products: ['p'] } } };
      expect(() => productPaths(index)).toThrow('Invalid path');
    },
  );

  test.each(['', 'nonsense', '[]', '"x"', 'null'])('%j is no index', (text) => {
    expect(() => parseObject(text, 'the index')).toThrow('Failed decoding the index');
  });
});

describe('the catalog', () => {
  const combined = (digit: string): object => items(file('incus_combined.tar.gz', digit));
  const versions = { '20240101': combined('1'), '20240301': combined('3'), '20240201': combined('2') };
  const arm = imagesOf(product(versions, { arch: 'arm64' }) as never).map((entry) => ({
    ...entry,
    image: { ...entry.image, fingerprint: entry.image.fingerprint.replaceAll(/^./g, 'a') },
  }));
  const catalog = new StreamCatalog([...arm, ...imagesOf(product(versions) as never)], 'x86_64');

  test('has the newest image of this machine under the short name', () => {
    expect(catalog.findAlias('busy', '')).toMatchObject({ target: hash('3'), type: 'container' });
    expect(catalog.findAlias('busy/arm64', '')?.target).toBe(`a${hash('3').slice(1)}`);
    expect(catalog.findAlias('busy', 'virtual-machine')).toBeUndefined();
    expect(catalog.architecturesOf('busy', '').sort()).toEqual(['aarch64', 'x86_64']);
    expect(catalog.findAlias('busy', '', 'aarch64')?.target).toBe(`a${hash('3').slice(1)}`);
  });

  test('shows names with the images that have them', () => {
    const names = (fingerprint: string): string[] => catalog.find(fingerprint).image.aliases.map(({ name }) => name);
    expect(names(hash('3'))).toEqual(['busy', 'busy/amd64', 'busy/1', 'busy/1/amd64']);
    expect(names(hash('1'))).toEqual([]);
    expect(names(`a${hash('3').slice(1)}`)).toEqual(['busy/arm64', 'busy/1/arm64']);
  });

  test('finds by the beginning of a fingerprint that only one has', () => {
    expect(catalog.find('33').image.fingerprint).toBe(hash('3'));
    expect(() => catalog.find('a')).toThrow('More than one match');
    expect(() => catalog.find('f')).toThrow("couldn't be found");
    expect(() => catalog.find('')).toThrow("couldn't be found");
  });
});
