/** The ways in which an outage cuts the links between the members. */
import type { Seeded } from '../simulation/seeded.js';
import { MEMBERS } from './world.js';

export const CUTS = ['whole cut', 'partial cut', 'one-way cut', 'cut of all links'] as const;
type Cut = (typeof CUTS)[number];

export const isCut = (kind: string): kind is Cut => CUTS.some((cut) => cut === kind);

/** The direction in which packets are lost. */
export type Link = readonly [from: string, to: string];

const linksFrom = (member: string): Link[] => MEMBERS.filter((other) => other !== member).map((other) => [member, other]);
const reversed = ([from, to]: Link): Link => [to, from];
const bothWays = (links: readonly Link[]): Link[] => [...links, ...links.map(reversed)];

export function chooseLinks(random: Seeded, kind: Cut, member: string): Link[] {
  const outgoing = linksFrom(member);
  switch (kind) {
    case 'whole cut':
      return bothWays(outgoing);
    case 'partial cut':
      return bothWays([random.pick(outgoing)]);
    case 'one-way cut': {
      const links = random.chance(0.5) ? outgoing : [random.pick(outgoing)];
      return random.chance(0.5) ? links : links.map(reversed);
    }
    case 'cut of all links':
      return MEMBERS.flatMap(linksFrom);
  }
}
