import { expect, test } from '@jest/globals';
import { browserCall } from '../output/browser.js';

test('each system has its own way to open an address', () => {
  const url = 'http://127.0.0.1:1/ui';
  expect(browserCall(url, {}, 'linux')).toEqual(['xdg-open', url]);
  expect(browserCall(url, {}, 'darwin')).toEqual(['open', url]);
  expect(browserCall(url, {}, 'win32')).toEqual(['rundll32', 'url.dll,FileProtocolHandler', url]);
  expect(browserCall(url, { BROWSER: 'firefox' }, 'win32')).toEqual(['firefox', url]);
  expect(browserCall(url, { BROWSER: 'none' }, 'linux')).toEqual([]);
});
