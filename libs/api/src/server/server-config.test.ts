import { describe, expect, test } from '@jest/globals';

import { ServerConfigValues, applyServerConfig, hostsToResolve, splitServerConfig, validateServerConfig } from './server-config.js';

describe('server configuration', () => {
  test.each([
    ['foo', 'bar', "cannot set 'foo' to 'bar': unknown key"],
    ['constructor', 'x', "cannot set 'constructor' to 'x': unknown key"],
    ['core.trust_password', 'x', "cannot set 'core.trust_password' to 'x': unknown key (removed, use trust tokens)"],
    ['candid.api.url', 'x', "cannot set 'candid.api.url' to 'x': unknown key (removed, use OpenID Connect (oidc.*))"],
    ['rbac.api.url', 'x', "cannot set 'rbac.api.url' to 'x': unknown key (removed, use OpenFGA (openfga.*))"],
    ['maas.api.url', 'x', "cannot set 'maas.api.url' to 'x': unknown key (removed together with MAAS support)"],
    ['core.shutdown_timeout', 'abc', "cannot set 'core.shutdown_timeout' to 'abc': invalid integer"],
    ['core.metrics_authentication', 'maybe', "cannot set 'core.metrics_authentication' to 'maybe': invalid boolean"],
    ['cluster.max_voters', '4', "cannot set 'cluster.max_voters' to '4': Value must be an odd number equal to or higher than 3"],
    ['cluster.offline_threshold', '1', "cannot set 'cluster.offline_threshold' to '1': Value must be greater than '1'"],
    ['user.f oo', 'x', "cannot set 'user.f oo' to 'x': Invalid key name"],
    [
      'core.bgp_asn',
      '99999999999',
      "cannot set 'core.bgp_asn' to '99999999999': Value isn't within valid range. Must be between 0 and 4294967294",
    ],
    ['loki.loglevel', 'xx', "cannot set 'loki.loglevel' to 'xx': not a valid logrus Level: \"xx\""],
    ['cluster.https_address', '0.0.0.0', "cannot set 'cluster.https_address' to '0.0.0.0': Wildcard addresses aren't allowed"],
    ['core.https_address', '127.0.0.1:65536', "cannot set 'core.https_address' to '127.0.0.1:65536': Invalid port \"65536\""],
    ['core.metrics_address', '[::1]:x', "cannot set 'core.metrics_address' to '[::1]:x': Invalid port \"x\""],
    ['core.dns_address', ':-1', "cannot set 'core.dns_address' to ':-1': Invalid port \"-1\""],
    ['cluster.join_token_expiry', '1x', "cannot set 'cluster.join_token_expiry' to '1x': Invalid expiry expression"],
  ])('%s to %s is refused', (key, value, message) => {
    expect(() => validateServerConfig({ [key]: value })).toThrow(expect.objectContaining({ kind: 'invalid', message }));
  });

  test('with several invalid keys, the first by name is reported', () => {
    expect(() => validateServerConfig({ foo: '1', bar: '2', aaa: '' })).toThrow("cannot set 'aaa' to '': unknown key (and 2 more errors)");
  });

  test('good values and unsetting pass', () => {
    validateServerConfig({
      'core.https_address': '[::]:8443',
      'core.shutdown_timeout': '',
      'cluster.max_voters': '5',
      'user.anything-at_all': 'x',
      'images.auto_update_cached': 'NO',
      'loki.types': 'lifecycle, logging',
    });
  });

  test('compression commands are for the daemon to judge', () => {
    const compressionError = (command: string): string | undefined => (command === 'gzip' ? undefined : 'not installed');
    validateServerConfig({ 'images.compression_algorithm': '' }, { compressionError });
    expect(() => validateServerConfig({ 'images.compression_algorithm': 'lzo' }, { compressionError })).toThrow('not installed');
  });

  test('what is stored: normal booleans, also a value that equals its default, and no empty one', () => {
    const current = { 'core.https_address': ':8443', 'user.a': 'b' };
    const changes = { 'core.metrics_authentication': 'off', 'core.shutdown_timeout': '5', 'user.a': '', 'core.syslog_socket': 'no' };
    const stored = { 'core.metrics_authentication': 'false', 'core.shutdown_timeout': '5', 'core.syslog_socket': 'false' };
    expect(applyServerConfig(current, changes, 'patch')).toEqual({ 'core.https_address': ':8443', ...stored });
    expect(applyServerConfig(current, changes, 'replace')).toEqual(stored);
    expect(applyServerConfig(stored, { 'core.syslog_socket': '' }, 'patch')).not.toHaveProperty(['core.syslog_socket']);
  });

  test('local keys stay on the member', () => {
    expect(splitServerConfig({ 'core.https_address': 'x', 'core.proxy_http': 'y', 'user.z': 'z' })).toEqual({
      local: { 'core.https_address': 'x' },
      global: { 'core.proxy_http': 'y', 'user.z': 'z' },
    });
  });

  test('names in listen addresses are distinguished from addresses', () => {
    const hosts = hostsToResolve({
      'core.https_address': 'nosuch.example:8443',
      'core.dns_address': '[fd00::1]:53',
      'core.bgp_address': '',
    });
    expect(hosts).toEqual([{ key: 'core.https_address', value: 'nosuch.example:8443', host: 'nosuch.example' }]);
  });

  test('effective values fall back to defaults', () => {
    const values = new ServerConfigValues({ 'images.auto_update_interval': '0' });
    expect(values.int('images.auto_update_interval')).toBe(0);
    expect(values.int('core.shutdown_timeout')).toBe(5);
    expect(values.bool('core.metrics_authentication')).toBe(true);
    expect(values.text('core.https_address')).toBe('');
  });
});
