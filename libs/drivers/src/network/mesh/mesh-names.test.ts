import { expect, test } from '@jest/globals';
import { namesOfPort } from './mesh-names.js';

test("an alias with a dot does not reach into a project's subdomain", () => {
  const port = { name: 'web', subdomain: '', aliases: 'WWW, db.shop,web' };
  expect(namesOfPort(port, 'incus', 'owner')).toEqual(['web.incus', 'www.incus', 'db.shop._alias.incus']);
});

test('the aliases of a different project stay in its subdomain', () => {
  const port = { name: 'web', subdomain: 'shop', aliases: 'db,db.default' };
  expect(namesOfPort(port, 'incus', 'default')).toEqual(['web.shop.incus', 'db.shop.incus', 'db.default._alias.shop.incus']);
});
