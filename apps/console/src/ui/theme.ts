import { Cell } from '../api/cell.js';

export type Theme = 'system' | 'light' | 'dark';

const KEY = 'incus.theme';
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');

export const theme = new Cell<Theme>((['light', 'dark'] as const).find((name) => name === localStorage.getItem(KEY)) ?? 'system');
/** For what is drawn on a canvas. */
export const isDark = new Cell(false);

export function chooseTheme(chosen: Theme): void {
  localStorage.setItem(KEY, chosen);
  theme.set(chosen);
  apply();
}

function apply(): void {
  const dark = theme.get() === 'system' ? systemIsDark.matches : theme.get() === 'dark';
  document.documentElement.dataset['theme'] = dark ? 'dark' : 'light';
  isDark.set(dark);
}

export function followTheme(): void {
  systemIsDark.addEventListener('change', apply);
  apply();
}

export const colourOf = (token: string): string => getComputedStyle(document.documentElement).getPropertyValue(token).trim();
