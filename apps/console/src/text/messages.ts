/** The server words its messages for the command line, and in UTC. */
import { replaceTimes } from '@incus/base/times-in-text.js';
import { capitalised, formatTime } from './format.js';

export const withLocalTimes = (message: string): string => replaceTimes(message, formatTime);

/** Quoted text is a name or a whole command, and stays as it is. */
const hasFlag = (text: string): boolean => /[ (]--[a-z]/.test(text.replace(/"[^"]*"/g, ''));

const ADVICE =
  /^(Add|An administrator|Apply|Choose|Export|For|Give|If|Import|Its volumes|Leave|Let|Log in|Make|Move|Name|Remove|Rename|Restore|Run|Set|Stop|Take|To restart|Unmount|Use|Wait|With)\b/;

function withoutFlag(sentence: string, index: number): string {
  const text = sentence.replace(/ \(--[a-z][a-z, -]*\)/g, '');
  if (!ADVICE.test(text) || !hasFlag(text)) return text;
  const ways = text.split(', or ').map((way) => way.replace(/^((?:Choose|Give|Name) .*) with --.*/, '$1'));
  const rest = ways.filter((way) => !hasFlag(way)).join(', or ');
  return rest === '' && index === 0 ? text : capitalised(rest);
}

/** Leaves out the advice that needs a flag of `incus`. The causes stay, also those that quote a program's arguments. */
export const withoutFlags = (message: string): string =>
  message.replace(/^.* \(?--.*$/gm, (line) => line.split('. ').map(withoutFlag).filter(Boolean).join('. '));

export const forConsole = (message: string): string => withLocalTimes(withoutFlags(message));
