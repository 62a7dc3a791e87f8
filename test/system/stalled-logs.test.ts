import { execFileSync } from 'node:child_process';
import { closeSync, createReadStream, mkdtempSync, openSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';

test('the daemon starts, serves and stops while its log and its audit journal are stalled', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'incus-ts-logs-'));
  const log = join(dir, 'stalled.log');
  const journal = join(dir, 'database/audit.pending');
  const daemon = TestDaemon.at(dir, ['--fake', '--logfile', log]);
  try {
    // The open of a pipe waits for a reader.
    execFileSync('mkfifo', [log]);
    await daemon.launch();
    execFileSync('mkfifo', [journal]);
    daemon.ok(['profile', 'create', 'one']);
    await daemon.stop();
    expect(await text(createReadStream(log))).toMatch(/"ready".*"stopped"/s);
  } finally {
    await daemon.crash();
    // Lets the helpers end.
    for (const path of [log, journal]) closeSync(openSync(path, 'a+'));
    rmSync(dir, { recursive: true });
  }
});
