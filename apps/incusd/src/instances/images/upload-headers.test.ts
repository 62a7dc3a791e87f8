import { expect, test } from '@jest/globals';
import { uploadHeaders } from './upload-headers.js';

test.each([
  ['alias=a&alias=b%2Fc', 'profile=web', { aliases: ['a', 'b/c'], profiles: ['web'] }],
  ['debian/12', 'web', { aliases: ['debian/12'], profiles: ['web'] }],
  ['', '', { aliases: [], profiles: undefined }],
])('an upload names its aliases by "%s" and its profiles by "%s"', (aliases, profiles, expected) => {
  expect(uploadHeaders({ headersDistinct: { 'x-incus-aliases': [aliases], 'x-incus-profiles': [profiles] } })).toMatchObject(expected);
});
