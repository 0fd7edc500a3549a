// Finds out which nodes the client can call directly: those with a member's records, and those in its rack.
//
// A learned address can be unreachable from here, or belong to another cluster. No call waits to find that out: it goes
// to the current node, which forwards it, until a probe in the background has succeeded.

const PROBE_INTERVAL_MS = 5000;

interface KnownNode {
    address: string;
    rack: string;
    /** Whether it has answered a probe, and no call has failed there since. */
    isReachable: boolean;
    probedAt: number;
}

export class DirectNodes {
    #nodes = new Map<bigint, KnownNode>();

    constructor(
        /** Never rejects. */
        readonly probe: (address: string) => Promise<boolean>,
        readonly onReached: () => void,
    ) {}

    /** A single node needs no second way to it. */
    learn(nodes: { nodeId: bigint; address: string; rack: string }[]): void {
        const known = this.#nodes;
        this.#nodes = new Map();
        for (const { nodeId, address, rack } of nodes.length > 1 ? nodes : []) {
            const node = known.get(nodeId);
            const isSame = node?.address === address && node.rack === rack;
            this.#nodes.set(nodeId, isSame ? node : { address, rack, isReachable: false, probedAt: -Infinity });
        }
    }

    addressOf(nodeId: bigint): string | undefined {
        const node = this.#nodes.get(nodeId);
        return node && this.#reaches(node) ? node.address : undefined;
    }

    inRack(rack: string): string[] {
        const near = [...this.#nodes.values()].filter((node) => rack && node.rack === rack && this.#reaches(node));
        return near.map(({ address }) => address);
    }

    noteFailure(address: string): void {
        for (const node of this.#nodes.values()) {
            if (node.address === address) Object.assign(node, { isReachable: false, probedAt: performance.now() });
        }
    }

    /** Starts a probe if one is due. */
    #reaches(node: KnownNode): boolean {
        if (!node.isReachable && performance.now() >= node.probedAt + PROBE_INTERVAL_MS) {
            node.probedAt = performance.now();
            void this.probe(node.address).then((isReachable) => {
                node.isReachable = isReachable;
                this.onReached();
            });
        }
        return node.isReachable;
    }
}
