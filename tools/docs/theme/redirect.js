/** Leaves an old address for the page and anchor that have its text today. */

/** @type {Map<string, string>} */
const redirects = new Map(Object.entries(JSON.parse(document.currentScript?.dataset.redirects ?? '{}')));
// The anchor of a table row is SECTION:KEY.
const [, section = '', row = ''] = /^#([^:]*)(.*)$/.exec(location.hash) ?? [];
const [ofSection, ofPage] = [redirects.get(section), redirects.get('')];

if (ofSection !== undefined) location.replace(ofSection.includes('#') ? `${ofSection}${row}` : ofSection);
else if (ofPage !== undefined) location.replace(`${ofPage.split('#')[0]}${location.hash}`);
