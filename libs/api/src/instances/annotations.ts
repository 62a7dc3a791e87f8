/** What people write about an instance. They are `user.*` keys, so every client and every release keeps them. */

export const TAGS_KEY = 'user.tags';
export const NOTES_KEY = 'user.notes';

/** Commas separate tags. So do semicolons, as in Proxmox VE. */
export const tagsOf = (text = ''): string[] => [
  ...new Set(
    text
      .split(/[,;]/)
      .map((tag) => tag.trim())
      .filter(Boolean),
  ),
];
