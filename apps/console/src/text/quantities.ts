/** The units that a field offers, from the smallest. */
export interface Scale {
  readonly units: readonly string[];
  /** Of an empty field. */
  readonly usual: string;
  /** What the server reads into a number without a unit. */
  readonly bare: string;
  /** Each unit is `step` times the one before it, and the first that many of `below`. Without it there are no fractions. */
  readonly fractions?: { readonly step: number; readonly below: string };
  readonly names?: Readonly<Record<string, string>>;
}

export const BYTES: Scale = { units: ['MiB', 'GiB', 'TiB'], usual: 'GiB', bare: 'B', fractions: { step: 1024, below: 'KiB' } };
export const BITS: Scale = { units: ['kbit', 'Mbit', 'Gbit'], usual: 'Mbit', bare: 'bit', fractions: { step: 1000, below: 'bit' } };

const EXPIRY_NAMES = { S: 'seconds', M: 'minutes', H: 'hours', d: 'days', w: 'weeks', m: 'months', y: 'years' };
export const EXPIRY: Scale = { units: Object.keys(EXPIRY_NAMES), usual: 'd', bare: 'd', names: EXPIRY_NAMES };

export interface Quantity {
  readonly amount: string;
  readonly unit: string;
}

/** Splits a value of the API. It keeps a unit that the scale lacks, so that opening a form changes nothing. */
export function quantityOf(value: string, { usual, bare }: Scale): Quantity {
  const [, amount, unit] = /^(\d+)\s*([A-Za-z%]*)$/.exec(value) ?? [];
  return amount === undefined ? { amount: value, unit: usual } : { amount, unit: unit || bare };
}

/** `2,048` is two thousand in some countries, and two in others. */
export const isAmbiguous = (amount: string): boolean => /^\s*[1-9]\d{0,2}[.,]\d{3}(?!\d)/.test(amount);

/** The API takes no fractions, so 1.5 GiB becomes `1536MiB`. A unit that was typed with the amount wins, also `20G`. */
export function textOf({ amount, unit: chosen }: Quantity, { units, fractions }: Scale): string {
  const [, digits, typed = ''] = /^(\d+(?:[.,]\d+)?)([A-Za-z%]*)$/.exec(amount.replaceAll(' ', '')) ?? [];
  if (digits === undefined || isAmbiguous(digits)) return amount.trim();
  const isMeant = (known: string): boolean => [known, known.charAt(0)].some((form) => form.toLowerCase() === typed.toLowerCase());
  const unit = typed === '' ? chosen : units.includes(typed) ? typed : (units.find(isMeant) ?? typed);
  const number = Number(digits.replace(',', '.'));
  if (Number.isInteger(number) || fractions === undefined || !units.includes(unit)) return `${number}${unit}`;
  return `${Math.round(number * fractions.step)}${units[units.indexOf(unit) - 1] ?? fractions.below}`;
}

/** `20GiB` as `20 GiB`. */
export const spaced = (value: string): string => value.replace(/^(\d+)(?=[A-Za-z])/, '$1 ');
