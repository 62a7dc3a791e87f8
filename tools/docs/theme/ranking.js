/** Finds the sections that answer a query, best first. It needs no browser. */
import { SYNONYMS } from './synonyms.js';
import { stemsOf } from './words.js';

/**
 * @typedef {{ anchor: string, heading: string, text: string }} Section
 * @typedef {object} Page
 * @property {string} url
 * @property {string} title
 * @property {string[]} aliases Further titles.
 * @property {string} summary Its line in the list of all pages.
 * @property {number} weight Pages that explain count more than those that list.
 * @property {Section[]} sections
 * @typedef {Section & { url: string, title: string }} Hit
 * @typedef {{ stems: string, weight: number }} Spelling Of a term, as a field would contain it.
 * @typedef {readonly Spelling[]} Term A word or phrase of the query.
 * @typedef {{ hit: Hit, name: string, heading: string, text: string }} IndexedSection
 * @typedef {{ weight: number, title: string, titles: string[], summary: string, topics: string, text: string, sections: IndexedSection[] }} IndexedPage
 */

/** What a match counts, by its place. */
const PLACE = { title: 3, summary: 2, heading: 3, section: 2, page: 2, wholeTitle: 5 };
/** What a match counts beside one of the typed word. */
const SPELLING = { synonym: 0.75, beginning: 0.5 };
/** Lengths in characters. A longer text needs more matches for the same score. */
const USUAL_LENGTH = { section: 500, page: 4000 };
/** The row of a key, and the "Limits" that end each feature page, explain less than other sections. */
const SIDE_NOTE = { anchor: /:|^limits$/, weight: 0.75 };
const SECTIONS_OF_A_PAGE_MAX = 3;

/** The spaces at both ends let `includes` match whole words. @param {readonly string[]} stems */
const joined = (stems) => ` ${stems.join(' ')} `;
/** @param {string} text */
const fieldOf = (text) => joined(stemsOf(text));
/** @param {readonly number[]} numbers */
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/** @type {Map<string, string[]>} */
const WRITTEN = new Map();
for (const line of SYNONYMS) {
  const [typed = [], written = []] = line.split(': ').map((side) => side.split(', ').map(fieldOf));
  for (const each of typed) WRITTEN.set(each, [...(WRITTEN.get(each) ?? []), ...written]);
}

/** @param {readonly Page[]} pages @returns {IndexedPage[]} */
export const indexOf = (pages) =>
  pages.map(({ url, title, aliases, summary, weight, sections }) => {
    const indexed = sections.map((section) => {
      // The heading of a table row ends with its section.
      const name = section.heading.replace(/ \(.*\)$/, '');
      return { hit: { ...section, url, title }, name: name.toLowerCase(), heading: fieldOf(name), text: fieldOf(section.text) };
    });
    const titles = [title, ...aliases].map(fieldOf);
    const about = fieldOf(summary) + titles.join('');
    const text = about + indexed.map((section) => section.heading + section.text).join('');
    const topics = weight < 1 ? '' : about + indexed.map(({ heading }) => heading).join('');
    return { weight, title: fieldOf(title), titles, summary: about, topics, text, sections: indexed };
  });

/** @param {readonly IndexedPage[]} index @param {string} query @returns {Term[]} */
function termsOf(index, query) {
  const rest = stemsOf(query);
  const terms = [];
  while (rest.length > 0) {
    const stems = joined(rest.splice(0, [3, 2].find((count) => WRITTEN.has(joined(rest.slice(0, count)))) ?? 1));
    const synonyms = [...new Set(WRITTEN.get(stems))].filter((each) => each !== stems);
    const term = [{ stems, weight: 1 }, ...synonyms.map((each) => ({ stems: each, weight: SPELLING.synonym }))];
    // The user may still be typing the last word.
    const isWhole = synonyms.length > 0 || index.some(({ topics }) => topics.includes(stems));
    if (rest.length === 0 && !isWhole) term.push({ stems: stems.trimEnd(), weight: SPELLING.beginning });
    terms.push(term);
  }
  return terms;
}

/** From 0 to 1. @param {Term} term @param {string} field */
const presence = (term, field) => term.find(({ stems }) => field.includes(stems))?.weight ?? 0;

/** From 0 to 1, as in BM25: each further match adds less. @param {Term} term @param {string} field @param {number} usualLength */
function frequency(term, field, usualLength) {
  let count = 0;
  for (const { stems, weight } of term)
    for (let at = field.indexOf(stems); at >= 0; at = field.indexOf(stems, at + 1)) count += weight ** 2;
  return count / (count + 0.5 + field.length / usualLength);
}

/** The part of a heading that the query names, from 0 to 1. @param {readonly Term[]} terms @param {string} field */
function partNamed(terms, field) {
  const lengths = terms.map((term) => (term.find(({ stems }) => field.includes(stems))?.stems.length ?? 1) - 1);
  return Math.min(1, sum(lengths) / (field.length - 1));
}

/**
 * @param {IndexedPage} page
 * @param {readonly Term[]} terms
 * @param {readonly number[]} shares How much each term counts. They add up to 1.
 * @param {string} typed
 */
function scoredSections(page, terms, shares, typed) {
  const ofPage = terms.map((term) => ({
    named: Math.max(PLACE.title * presence(term, page.title), PLACE.summary * presence(term, page.summary)),
    used: PLACE.page * frequency(term, page.text, USUAL_LENGTH.page),
  }));
  if (ofPage.every(({ used }) => used === 0)) return [];
  // Best is a title that has all of the query, and nothing else.
  const fits = page.titles.map(
    (title) => partNamed(terms, title) * sum(terms.map((term, index) => presence(term, title) * (shares[index] ?? 0))),
  );
  const ofTitle = PLACE.wholeTitle * Math.max(...fits);
  const phrase = fieldOf(typed);
  return page.sections.flatMap(({ hit, name, heading, text }, place) => {
    // The top of a page stands for its titles.
    let [score, covered, isMatch] = [ofTitle, 0, place === 0 && ofTitle > 0];
    for (const [index, term] of terms.entries()) {
      const [{ named, used } = { named: 0, used: 0 }, share = 0] = [ofPage[index], shares[index]];
      const [inHeading, inText] = [PLACE.heading * presence(term, heading), PLACE.section * frequency(term, text, USUAL_LENGTH.section)];
      // A heading that repeats a word of its title says little more.
      score += share * (Math.max(named, inHeading) + Math.min(named, inHeading) / 4 + inText + used);
      covered += share * (named + inHeading + inText > 0 ? 1 : used > 0 ? 0.6 : 0);
      isMatch ||= inHeading + inText > 0;
    }
    if (!isMatch) return [];
    const hasPhrase = terms.length > 1 && (heading.includes(phrase) || text.includes(phrase));
    // A long phrase is a pasted message.
    score += partNamed(terms, heading) + (hasPhrase ? terms.length ** 2 / 4 : 0);
    // A key, a flag or a command that is typed in full leads to its entry in the reference.
    const isEntry = name === typed && /^(incus|-|@)|[._]/.test(name);
    const weight = page.weight * (SIDE_NOTE.anchor.test(hit.anchor) ? SIDE_NOTE.weight : 1);
    return [{ hit, score: (isEntry ? 100 : 0) + score * covered ** 2 * weight }];
  });
}

/** The rows of a table can lead to the same section. */
function firstOfItsAnchor() {
  const seen = new Set();
  return (/** @type {{ hit: Hit }} */ { hit }) => !seen.has(hit.anchor) && seen.add(hit.anchor);
}

/** A section need not have every word, but one that lacks a rare word comes late. @param {readonly IndexedPage[]} index @param {string} query */
export function find(index, query) {
  const terms = termsOf(index, query);
  const rarities = terms.map((term) => {
    const count = index.filter((page) => presence(term, page.text) > 0).length;
    // A word of no heading, such as "unused" or "quickly", is rare without being the topic.
    const isTopic = index.some((page) => presence(term, page.topics) > 0);
    return count === 0 ? 0 : Math.sqrt(Math.log(2 + index.length / count)) * (isTopic ? 1 : 0.5);
  });
  const shares = rarities.map((rarity) => rarity / sum(rarities));
  const typed = query.trim().toLowerCase().replace(/\s+/g, ' ');
  /** @type {(a: { score: number }, b: { score: number }) => number} */
  const bestFirst = (a, b) => b.score - a.score;
  return index
    .flatMap((page) =>
      scoredSections(page, terms, shares, typed)
        .sort(bestFirst)
        .filter(firstOfItsAnchor())
        // A long list must not push the other pages out of sight.
        .map((each, place) => ({ ...each, score: place < SECTIONS_OF_A_PAGE_MAX ? each.score : each.score / 2 })),
    )
    .sort(bestFirst)
    .map(({ hit }) => hit);
}
