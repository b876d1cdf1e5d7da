/**
 * The digests of the artifacts that this page has loaded for predictions. A client may open those before the visitor has
 * agreed to anything, because that needs no large download.
 */
export const downloadedArtifacts = new Set<string>();
