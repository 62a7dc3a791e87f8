/** One page of Markdown as HTML, with the anchors that GitHub gives it, and its text for the search. */
import { Marked } from 'marked';

/**
 * @import { RendererObject, Token, Tokens } from 'marked'
 * @typedef {{ anchor: string, heading: string, text: string }} Section What the search finds: the text below a heading, or a table row.
 * @typedef {{ anchor: string, heading: string, depth: number }} Heading
 * @typedef {object} Links
 * @property {(href: string) => string | undefined} page Undefined for a file that is not in the manual: the link becomes text.
 * @property {(href: string) => string} image
 */

/** Bold words that begin a paragraph and name its topic, unlike a bold sentence. */
const RUN_IN_HEADING = /^\S+( \S+){0,2}\.$/;
/** The first column of a table whose rows each answer a question. */
const QUESTION_COLUMN = /^(To|Message|Symptom|Warning)\b/;

/** @param {string} text */
export const escaped = (text) => text.replace(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);

/** @param {string} markdown @param {Links} links */
export function renderPage(markdown, links) {
  const outline = new Outline();
  const html = new Marked({ renderer: rendererFor(outline, links) }).parse(markdown, { async: false });
  return { html, title: outline.headings[0]?.heading ?? '', headings: outline.headings, sections: outline.sections };
}

/** Collects anchors and text while a page is rendered. */
class Outline {
  /** @type {Heading[]} */
  headings = [];
  /** @type {Section[]} */
  sections = [];
  /** @type {Section} */
  #current = { anchor: '', heading: '', text: '' };
  /** @type {Set<string>} */
  #taken = new Set();

  /** @param {string} heading @param {number} depth */
  addHeading(heading, depth) {
    const wanted = heading.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, '');
    const anchor = this.#unique(wanted.replaceAll(' ', '-'));
    this.headings.push({ anchor, heading, depth });
    this.#current = { anchor, heading, text: '' };
    this.sections.push(this.#current);
    return anchor;
  }

  /**
   * A row of a reference table, such as that of a configuration key. Its anchor is `SECTION:KEY`.
   * @param {string} key
   * @param {string} text
   */
  addRow(key, text) {
    const anchor = this.#unique(`${this.#current.anchor}:${key}`);
    this.sections.push({ anchor, heading: `${key} (${this.#current.heading})`, text });
    return anchor;
  }

  /**
   * A row or paragraph that answers a question of its own, such as one with a symptom. It leads to its section.
   * @param {string} question
   * @param {string} text
   */
  addAnswer(question, text) {
    this.sections.push({ anchor: this.#current.anchor, heading: `${question} (${this.#current.heading})`, text });
  }

  /** @param {string} text */
  addText(text) {
    this.#current.text += `${text.replace(/\s+/g, ' ')} `;
  }

  /** @param {string} wanted */
  #unique(wanted) {
    let anchor = wanted;
    for (let count = 1; this.#taken.has(anchor); count++) anchor = `${wanted}-${count}`;
    this.#taken.add(anchor);
    return anchor;
  }
}

/** @type {(tokens: readonly Token[]) => string} */
const textOf = (tokens) =>
  tokens.map((token) => ('tokens' in token && token.tokens ? textOf(token.tokens) : 'text' in token ? token.text : ' ')).join('');

/**
 * A method that returns false leaves the HTML to `marked`.
 * @param {Outline} outline
 * @param {Links} links
 * @returns {RendererObject}
 */
function rendererFor(outline, links) {
  return {
    heading({ tokens, depth }) {
      const anchor = outline.addHeading(textOf(tokens), depth);
      const link = depth === 1 ? '' : `<a class="anchor" href="#${anchor}" aria-label="Link to this section"></a>`;
      return `<h${depth} id="${anchor}">${this.parser.parseInline(tokens)}${link}</h${depth}>\n`;
    },
    paragraph({ tokens }) {
      const [first, ...rest] = tokens;
      if (first?.type === 'strong' && RUN_IN_HEADING.test(textOf([first])))
        outline.addAnswer(textOf([first]).slice(0, -1), textOf(rest).trim());
      outline.addText(textOf(tokens));
      return false;
    },
    listitem({ tokens }) {
      // The other blocks of an item have their own methods.
      outline.addText(textOf(tokens.filter(({ type }) => type === 'text')));
      return false;
    },
    code({ text, lang }) {
      outline.addText(text);
      const html = lang === 'sh' ? text.split('\n').map(shellLine).join('\n') : escaped(text);
      return `<div class="code"><pre tabindex="0"><code>${html}</code></pre></div>\n`;
    },
    table({ header, rows }) {
      /** @param {readonly Tokens.TableCell[]} cells */
      const cellsOf = (cells) => cells.map((cell) => this.tablecell(cell)).join('');
      const body = rows.map((cells) => `<tr${rowAttributes(outline, header, cells)}>${cellsOf(cells)}</tr>\n`);
      return `<div class="table" tabindex="0"><table><thead><tr>${cellsOf(header)}</tr></thead><tbody>${body.join('')}</tbody></table></div>\n`;
    },
    link({ href, tokens }) {
      const [url, text] = [links.page(href), this.parser.parseInline(tokens)];
      return url === undefined ? text : `<a href="${escaped(url)}">${text}</a>`;
    },
    image: ({ href, text }) => `<img src="${escaped(links.image(href))}" alt="${escaped(text)}">`,
    // Placeholders such as <remote> are text.
    html: ({ text }) => (text.startsWith('<!--') ? '' : escaped(text)),
  };
}

/** @param {Outline} outline @param {readonly Tokens.TableCell[]} header @param {readonly Tokens.TableCell[]} cells */
function rowAttributes(outline, header, cells) {
  const [key = '', ...others] = cells.map(({ tokens }) => textOf(tokens));
  if (/^`[^`\s]+`$/.test(cells[0]?.text ?? '')) return ` id="${escaped(outline.addRow(key, others.filter(Boolean).join(' · ')))}"`;
  if (QUESTION_COLUMN.test(header[0]?.text ?? '')) outline.addAnswer(key, others.join(' · '));
  outline.addText([key, ...others].join(' '));
  return '';
}

/**
 * Dims a comment. A `#` between quotes begins none.
 * @param {string} line
 */
function shellLine(line) {
  const [, command = line, comment] = /^((?:[^'"#]|'[^']*'|"[^"]*"|(?<=\S)#)*)((?<!\S)# .*)$/.exec(line) ?? [];
  return comment === undefined ? escaped(line) : `${escaped(command)}<span class="comment">${escaped(comment)}</span>`;
}
