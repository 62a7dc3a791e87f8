/** `/1.0/images/aliases`: names for fingerprints. Fields are in the order of the contract. */

export type ImageAliasesPost = ImageAliasesEntry;

export interface ImageAliasesEntryPost {
  name: string;
}

export interface ImageAliasesEntryPut {
  description: string;
  target: string;
}

export interface ImageAliasesEntry extends ImageAliasesEntryPut {
  name: string;
  type: string;
}
