export function makePackages(options: {
  out: string;
  archs?: string[];
  release?: string;
  debOnly?: boolean;
}): Promise<string[]>;
export function layOutDocuments(root: string, seconds: number): Promise<void>;
