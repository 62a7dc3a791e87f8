import { expect, test } from '@jest/globals';
import { lockingKeys } from './lockout.js';

const BEFORE = { 'core.https_address': ':8443', 'oidc.issuer': 'https://a.example', 'authorization.scriptlet': 'old' };
const keys = (change: Record<string, string>, method: string, isToThisMember = true): string[] =>
  lockingKeys(BEFORE, { ...BEFORE, ...change }, { method, isToThisMember });

test('a new address endangers only a browser that uses this member over the network', () => {
  const change = { 'core.https_address': '' };
  expect([keys(change, 'admin'), keys(change, 'admin', false), keys(change, 'unix')]).toEqual([['core.https_address'], [], []]);
});

test('OIDC keys endanger only OIDC users, and allowing all of them endangers nobody', () => {
  const change = { 'oidc.issuer': 'https://b.example', 'authorization.client.oidc': 'groups' };
  expect([keys(change, 'oidc'), keys(change, 'tls')]).toEqual([['oidc.issuer', 'authorization.client.oidc'], []]);
  expect(keys({ 'authorization.client.oidc': 'allow' }, 'oidc')).toEqual([]);
});

test('a new scriptlet is a risk, and its removal is none', () => {
  expect(keys({ 'authorization.scriptlet': 'new' }, 'user')).toEqual(['authorization.scriptlet']);
  expect(keys({ 'authorization.scriptlet': '' }, 'user')).toEqual([]);
});
