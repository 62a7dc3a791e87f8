/** One flag for each option of a route. */
import {
  flagNameOf,
  ROUTE_OPTION_NAMES,
  ROUTE_OPTIONS,
  type RouteOptionName,
  type RouteOptions,
} from '@incus/api/ingress/route-options.js';
import { NO_PASSWORD } from '@incus/api/ingress/route-passwords.js';
import { type AnyFlag, boolFlag, type FlagSet, listFlag, textFlag } from '../../cli/flags.js';
import { askHidden } from '../../input/ask-hidden.js';

function flagOf(option: RouteOptionName): AnyFlag {
  const { type, about } = ROUTE_OPTIONS[option];
  const help = about.replaceAll('`', '').replace(/\.$/, '');
  if (type === 'bool') return boolFlag(help);
  return type === 'text' ? textFlag(help) : listFlag(`${help} (can be repeated)`);
}

export const OPTION_FLAGS: FlagSet = Object.fromEntries(ROUTE_OPTION_NAMES.map((option) => [flagNameOf(option), flagOf(option)]));

async function withPassword(entry: string): Promise<string> {
  if (entry === '' || entry === NO_PASSWORD || entry.includes(':')) return entry;
  if (!process.stdin.isTTY) throw new Error('Write --password USER:PASSWORD, or run the command in a terminal, which asks for it');
  const [password = '', again] = await askHidden([`Password of ${entry}: `, 'Again: ']);
  if (password !== again) throw new Error('The passwords do not match');
  return `${entry}:${password}`;
}

async function valueOf(option: RouteOptionName, flag: unknown): Promise<string> {
  if (typeof flag === 'boolean') return flag ? 'true' : '';
  if (typeof flag === 'string') return flag;
  const items: string[] = [];
  for (const item of flag as readonly string[]) items.push(option === 'password' ? await withPassword(item) : item);
  return items.join(ROUTE_OPTIONS[option].type === 'list' ? ',' : '\n');
}

/** @returns The options whose flags were given. An empty value removes one. */
export async function optionsIn(flags: Readonly<Record<string, unknown>>, given: ReadonlySet<string>): Promise<RouteOptions> {
  const options: Partial<Record<RouteOptionName, string>> = {};
  for (const option of ROUTE_OPTION_NAMES.filter((one) => given.has(flagNameOf(one))))
    options[option] = await valueOf(option, flags[flagNameOf(option)]);
  return options;
}
