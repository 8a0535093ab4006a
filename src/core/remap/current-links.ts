/**
 * Adapts the links of an agent's state to the devices that their ends have now. A remap's record has the devices as they
 * were when it began, and a relay's channel lasts for as long as the relay.
 */
import { type AgentState, type Link, localEndOf } from "../node/state.ts";
import { carriedNow, deviceOf } from "./channel.ts";
import type { World } from "./world.ts";

export function withCurrentLinks(name: string, state: AgentState, { agents }: World): AgentState {
  const hello = agents.get(name)?.hello;
  if (hello === undefined || state.links.length === 0) return state;
  const current = (link: Link): Link => {
    const peerHello = agents.get(link.peer)?.hello;
    if (peerHello === undefined) return link;
    const peer = { hello: peerHello, private: link.peerPrivate };
    const carried = carriedNow(link.kind, { hello, private: localEndOf(link) }, peer) ?? link.mtu;
    const peerLinkAddress = deviceOf(peer)?.linkAddress || link.peerLinkAddress;
    return { ...link, peerLinkAddress, ...(carried < link.mtu && { pathMtu: carried }) };
  };
  return { ...state, links: state.links.map(current) };
}
