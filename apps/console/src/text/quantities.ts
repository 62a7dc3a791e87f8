/** The units that a field offers, from the smallest. Each is `step` times the one before it. */
export interface Scale {
  readonly units: readonly string[];
  /** Of an empty field. */
  readonly usual: string;
  readonly step: number;
  /** A unit below the smallest, for its fractions. */
  readonly below: string;
}

export const BYTES: Scale = { units: ['MiB', 'GiB', 'TiB'], usual: 'GiB', step: 1024, below: 'KiB' };
export const BITS: Scale = { units: ['kbit', 'Mbit', 'Gbit'], usual: 'Mbit', step: 1000, below: 'bit' };

export interface Quantity {
  readonly amount: string;
  readonly unit: string;
}

/** Splits a value of the API. It keeps a unit that the scale lacks, so that opening a form changes nothing. */
export function quantityOf(value: string, { usual, below }: Scale): Quantity {
  const [, amount, unit] = /^(\d+)\s*([A-Za-z%]*)$/.exec(value) ?? [];
  return amount === undefined ? { amount: value, unit: usual } : { amount, unit: unit || (below === 'bit' ? 'bit' : 'B') };
}

/** The API takes no fractions, so 1.5 GiB becomes `1536MiB`. A unit that was typed with the amount wins, also `20G`. */
export function textOf({ amount, unit: chosen }: Quantity, { units, step, below }: Scale): string {
  const [, digits, typed = ''] = /^(\d+(?:[.,]\d+)?)([A-Za-z%]*)$/.exec(amount.replaceAll(' ', '')) ?? [];
  if (digits === undefined) return amount.trim();
  const spelled = units.find((known) => [known, known.charAt(0)].some((form) => form.toLowerCase() === typed.toLowerCase()));
  const unit = typed === '' ? chosen : (spelled ?? typed);
  const number = Number(digits.replace(',', '.'));
  if (Number.isInteger(number) || !units.includes(unit)) return `${number}${unit}`;
  return `${Math.round(number * step)}${units[units.indexOf(unit) - 1] ?? below}`;
}
