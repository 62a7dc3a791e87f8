/** The command line in QuickJS, see `docs/decisions/0021-commands-without-node.md`. */
import '@incus/base/dispose-symbols.js';
import './globals.js';
import { report, run } from '../program/run.js';
import type { Invocation } from '../program/program.js';
import { existsSync } from './node-fs.js';
import { isatty } from './node-tty.js';
import { host, needNode } from './host.js';
import { reasonForNode } from './runtime-choice.js';

function chooseRuntime(invocation: Invocation): void {
  const reason = reasonForNode(invocation, { isTerminal: isatty, inputEnded: () => host.inputEnded(), exists: existsSync });
  if (reason !== undefined) needNode(reason);
}

run(process.argv.slice(2), chooseRuntime).then(
  (code) => process.exit(code),
  (error: unknown) => process.exit(report(error)),
);
