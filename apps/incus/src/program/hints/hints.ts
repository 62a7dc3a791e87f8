import { ApiError, ConnectError } from '@incus/client/api-error.js';
import { type RemedyAction, remedyOf } from '@incus/base/remedy.js';
import type { Cli } from '../../cli/cli.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { FlagError } from '../../cli/flags.js';
import { GLOBAL_FLAGS } from '../../cli/global-flags.js';
import { forSameRequest } from '../../cli/command-scope.js';
import { CodedError, type Hint } from '../../coded-error.js';
import { adviceFor } from './advice.js';
import type { Attempt } from './attempt.js';
import { hintOfText } from './foreign-texts.js';
import { withStackCommand } from './stack-commands.js';
import { forUnknownFlag } from './unknown-words.js';

/** The form of the command line is wrong, or may be. */
const WRONG_FORM = /^(Invalid|Missing|Name an|Bad|Unknown|Unexpected arg|Unsupported|No storage pool for)|missing$|specify|must be/;
/** The command was used rightly. */
const NO_MISTAKE = /aborted|canceled|^Nothing was changed|^Timeout|^write |^Some instances failed|Failed to run:|may have succeeded/i;

/** The ways forward from a failure: those that came with it, those that the client knows, or else the command's usage. */
export function hintsFor(error: unknown, message: string, attempt: Attempt): RemedyAction[] {
  const { x_code, x_actions = [] } = remedyOf(error);
  const hint = hintOf(error) ?? hintOfText(message);
  const own = [...(error instanceof FlagError ? forUnknownFlag(error, attempt) : []), ...(hint ? adviceFor(hint, attempt) : [])];
  const given = x_actions.map((action) => withStackCommand(action, attempt));
  const actions = [...own, ...given].map((action) => inScope(withKnownFlag(action, attempt), attempt.cli));
  const { names, command, args = [] } = attempt;
  const help = { label: 'Help', command: ['incus', ...names, '--help'].join(' ') };
  if (error instanceof FlagError) return [...actions, help];
  if (x_code === undefined && WRONG_FORM.test(message)) return [...actions, ...usageOf(attempt), ...exampleOf(attempt), help];
  // The arguments may be in the wrong order.
  if (x_code === 'not-found' && args.length > 1) return [...actions, ...usageOf(attempt)];
  if (actions.length > 0 || command.run === undefined || !mayBeMistake(error, message)) return actions;
  return [...usageOf(attempt), help];
}

/** That of the error, or of a cause whose message it repeats. */
function hintOf(error: unknown): Hint | undefined {
  if (error instanceof CodedError || error instanceof FlagError) return error.hint;
  const isWrapped = error instanceof Error && error.cause instanceof Error && error.message.includes(error.cause.message);
  return isWrapped ? hintOf(error.cause) : undefined;
}

function mayBeMistake(error: unknown, message: string): boolean {
  if (error instanceof CommandFailure || error instanceof ConnectError) return false;
  if (error instanceof ApiError && error.status > 501) return false;
  // Many texts name their own way forward.
  return remedyOf(error).x_code !== 'unavailable' && !NO_MISTAKE.test(message) && !/\bincus [a-z]|(pass|[Uu]se) --/.test(message);
}

const usageOf = ({ names, command }: Attempt): RemedyAction[] =>
  command.usage === '' ? [] : [{ label: 'Usage', command: ['incus', ...names, command.usage].join(' ') }];

function exampleOf({ names, command }: Attempt): RemedyAction[] {
  const example = command.example.split('\n').find((line) => line.startsWith(['incus', ...names].join(' ')));
  return example === undefined ? [] : [{ label: 'Example', command: example }];
}

/** The server does not know which command has sent its request. */
function withKnownFlag(action: RemedyAction, { command }: Attempt): RemedyAction {
  const { flag = '', ...rest } = action;
  const name = /^--([\w-]+)/.exec(flag)?.[1];
  return name === undefined || name in command.flags || name in GLOBAL_FLAGS ? action : rest;
}

function inScope(action: RemedyAction, cli: Cli | undefined): RemedyAction {
  return cli === undefined || action.command === undefined ? action : { ...action, command: forSameRequest(action.command, cli) };
}
