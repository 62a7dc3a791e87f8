import { spawn } from 'node:child_process';
import { printWarning } from './stdio.js';
import { startFailure } from './system-error.js';

/** What BROWSER names, or what the desktop opens addresses with. */
export function browserCall(
  url: string,
  env: NodeJS.ProcessEnv = process.env,
  platform: NodeJS.Platform = process.platform,
): readonly string[] {
  const chosen = env['BROWSER'];
  if (chosen) return chosen === 'none' ? [] : [chosen, url];
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler', url];
  return [platform === 'darwin' ? 'open' : 'xdg-open', url];
}

/** Callers print the address, too. */
export function openBrowser(url: string): void {
  const [program, ...args] = browserCall(url);
  if (program === undefined) return;
  spawn(program, args, { stdio: 'ignore', detached: true })
    .on('error', (error) => printWarning(startFailure(program, error, 'Open the address yourself, or set BROWSER').message))
    .unref();
}
