import 'reflect-metadata';
import { messageOf } from '@incus/base/fault.js';
import { readSettings } from '@incus/incusd-app/core/config/settings.js';
import { runTakeover } from './command.js';

// Not awaited: the bundle is a script.
void run();

async function run(): Promise<void> {
  try {
    process.exit(await runTakeover(process.argv.slice(2), readSettings({}, process.env)));
  } catch (error) {
    process.stderr.write(`Error: ${messageOf(error)}\n`);
    process.exit(1);
  }
}
