import { expect, test } from '@jest/globals';
import type { Server } from '@incus/api/server/server.js';
import { withoutSecrets } from './info-secrets.js';

const shown = (key: string, value: string): string | undefined =>
  withoutSecrets({ config: { [key]: value }, api_extensions: [] } as unknown as Server).config?.[key];

test.each([
  ['core.proxy_https', 'http://ann:secret@proxy.example.com:3128'],
  ['audit.webhook.url', 'https://hooks.example.com/services/secret'],
  ['logging.central.target.address', 'https://ann:secret@loki.example.com'],
  ['oidc.client.id', 'incus'],
  ['user.token', 'secret'],
])('%s is hidden', (key, value) => {
  expect(shown(key, value)).toBe('SENSITIVE');
});

test('other settings are shown', () => {
  expect(shown('core.https_address', ':8443')).toBe(':8443');
});
