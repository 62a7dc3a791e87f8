/** An X11 keysym, and the place of the key as in `KeyboardEvent.code`. A VM sees only the place. */
export type Key = readonly [keysym: number, code: string];
/** Keys that are pressed in this order, and released in the reverse one. */
export type Chord = readonly Key[];

const SHIFT: Key = [0xffe1, 'ShiftLeft'];
const CTRL: Key = [0xffe3, 'ControlLeft'];
const ALT: Key = [0xffe9, 'AltLeft'];
const ALT_GR: Key = [0xfe03, 'AltRight'];
const TAB: Key = [0xff09, 'Tab'];
const SPACE: Key = [0x20, 'Space'];
const functionKey = (number: number): Key => [0xffbd + number, `F${number}`];

export const CTRL_ALT_DEL: Chord = [CTRL, ALT, [0xffff, 'Delete']];

/** Keys that the user's own computer or browser would take. */
export const SPECIAL_KEYS: Readonly<Record<string, Chord>> = {
  ...Object.fromEntries(Array.from({ length: 12 }, (_, index) => [`Ctrl+Alt+F${index + 1}`, [CTRL, ALT, functionKey(index + 1)]])),
  'Ctrl+Alt+Backspace': [CTRL, ALT, [0xff08, 'Backspace']],
  'Alt+Tab': [ALT, TAB],
  'Alt+F4': [ALT, functionKey(4)],
  'Ctrl+W': [CTRL, [0x77, 'KeyW']],
  'Ctrl+Shift+Esc': [CTRL, SHIFT, [0xff1b, 'Escape']],
  Esc: [[0xff1b, 'Escape']],
  'Windows key': [[0xffeb, 'MetaLeft']],
  'Print Screen': [[0xff61, 'PrintScreen']],
};

/** The 48 keys of a PC keyboard that type characters, row by row. */
const CODES = `Backquote 1 2 3 4 5 6 7 8 9 0 Minus Equal Q W E R T Y U I O P BracketLeft BracketRight
  A S D F G H J K L Semicolon Quote Backslash IntlBackslash Z X C V B N M Comma Period Slash`
  .split(/\s+/)
  .map((name) => (name.length > 1 ? name : `${/\d/.test(name) ? 'Digit' : 'Key'}${name}`));

interface Layout {
  /** In the order of {@link CODES}. A space stands for no character. */
  readonly plain: string;
  readonly shifted: string;
  /** Characters with AltGr, each with the plain character of its key. */
  readonly altGr?: Readonly<Record<string, string>>;
  /** Accents that appear only after a space. */
  readonly dead?: string;
}

export const LAYOUTS = {
  US: {
    plain: "`1234567890-=qwertyuiop[]asdfghjkl;'\\ zxcvbnm,./",
    shifted: '~!@#$%^&*()_+QWERTYUIOP{}ASDFGHJKL:"| ZXCVBNM<>?',
  },
  UK: {
    plain: "`1234567890-=qwertyuiop[]asdfghjkl;'#\\zxcvbnm,./",
    shifted: '¬!"£$%^&*()_+QWERTYUIOP{}ASDFGHJKL:@~|ZXCVBNM<>?',
    altGr: { '€': '4' },
  },
  German: {
    plain: '^1234567890ß´qwertzuiopü+asdfghjklöä#<yxcvbnm,.-',
    shifted: '°!"§$%&/()=?`QWERTZUIOPÜ*ASDFGHJKLÖÄ\'>YXCVBNM;:_',
    altGr: { '@': 'q', '€': 'e', '{': '7', '[': '8', ']': '9', '}': '0', '\\': 'ß', '~': '+', '|': '<' },
    dead: '^´`',
  },
} satisfies Record<string, Layout>;

/** The keys that type a text in a guest with this layout. @throws Error if the layout lacks a character */
export function chordsOf(text: string, layoutName: keyof typeof LAYOUTS): Chord[] {
  const { plain, shifted, altGr = {}, dead = '' }: Layout = LAYOUTS[layoutName];
  const chordOf = (character: string): Chord => {
    if (character === '\n') return [[0xff0d, 'Enter']];
    if (character === '\t') return [TAB];
    if (character === ' ') return [SPACE];
    const point = character.codePointAt(0)!;
    const keyAt = (place: number): Key => [point < 0x100 ? point : 0x1000000 + point, CODES[place]!];
    if (plain.includes(character)) return [keyAt(plain.indexOf(character))];
    if (shifted.includes(character)) return [SHIFT, keyAt(shifted.indexOf(character))];
    const base = altGr[character];
    if (base === undefined) throw new Error(`Nothing was typed: the ${layoutName} keyboard has no key for "${character}"`);
    return [ALT_GR, keyAt(plain.indexOf(base))];
  };
  return Array.from(text.replace(/\r\n?/g, '\n')).flatMap((character) => [
    chordOf(character),
    ...(dead.includes(character) ? [[SPACE]] : []),
  ]);
}
