/** `npm run docs:pictures`: takes the manual's pictures again, with the console's own tests. It needs a build and Chromium. */
import { execFileSync } from 'node:child_process';
import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '../..');
const screenshots = join(root, '.build/screenshots');
/** @type {readonly { picture: string, screenshot: string, file: string, title: string }[]} */
const PICTURES = [
  {
    picture: 'console.png',
    screenshot: 'overview-light.png',
    file: 'test/release/console-admin.test.ts',
    title: 'the overview shows earlier operations',
  },
];

for (const { picture, screenshot, file, title } of PICTURES) {
  // A test that is skipped succeeds too, and must not leave an old screenshot to copy.
  rmSync(join(screenshots, screenshot), { force: true });
  execFileSync(process.execPath, ['node_modules/jest/bin/jest.js', '--runInBand', '--runTestsByPath', file, '-t', title], {
    cwd: root,
    env: { ...process.env, INCUS_TEST_SCREENSHOTS: screenshots },
    stdio: 'inherit',
  });
  copyFileSync(join(screenshots, screenshot), join(root, 'docs/images', picture));
  console.log(`written: docs/images/${picture}`);
}
