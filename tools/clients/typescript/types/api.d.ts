// Do not edit: `npm run types` generates this file from the server's /openapi.json.
export interface components {
    schemas: {
        ActiveRun: {
            /** Format: date-time */
            expires_at: string;
            run: number;
            seq: number;
            /** Format: date-time */
            started_at: string;
            stop: boolean;
            worker?: string;
        };
        Event: {
            actor?: string;
            /** @enum {unknown} */
            encoding?: "value" | "text" | "base64" | "json";
            first_seq?: number;
            idempotency_key?: string | null;
            /** Format: date-time */
            inserted_at: string;
            metadata?: components["schemas"]["JsonObject"];
            payload: components["schemas"]["JsonObject"];
            producer_id?: string;
            producer_seq?: number;
            refs?: components["schemas"]["JsonObject"];
            seq: number;
            source?: string;
            tenant_id?: string;
            type: string;
        };
        JsonObject: {
            [key: string]: unknown;
        };
        EventPage: {
            events: components["schemas"]["Event"][];
            last_seq: number;
            next_cursor: number | null;
            previous_cursor: number | null;
        };
        IssuedToken: {
            expires_at: number;
            expires_in: number;
            principal: components["schemas"]["Principal"];
            scopes: string[];
            token: string;
            token_type: string;
        };
        Principal: {
            id: string;
            tenant_id: string;
            /** @enum {string} */
            type: "user" | "agent" | "service";
        };
        Receipt: {
            committed_cursor: number;
            cursor: number;
            deduped: boolean;
            last_seq: number;
            seq: number;
        };
        Redactions: {
            /** Format: date-time */
            created_at: string;
            /** Format: date-time */
            erased_at?: string;
            id: string;
            kept_by?: string[];
            ranges: components["schemas"]["SeqRange"][];
            /** Format: date-time */
            redacted_at?: string;
            waiting_for?: string[];
        };
        SeqRange: {
            from: number;
            to: number;
        };
        Session: {
            archived: boolean;
            closed?: boolean;
            content_type?: string;
            /** Format: date-time */
            created_at: string;
            creator_principal: components["schemas"]["Principal"];
            /** Format: date-time */
            expires_at?: string;
            forked_from?: components["schemas"]["ForkOrigin"];
            id: string;
            importing?: boolean;
            last_event?: components["schemas"]["Event"];
            /** Format: date-time */
            last_event_at?: string;
            last_seq: number;
            metadata: components["schemas"]["JsonObject"];
            run?: components["schemas"]["ActiveRun"];
            tenant_id: string;
            title: string | null;
            /** Format: date-time */
            updated_at: string;
            version: number;
        };
        ForkOrigin: {
            seq: number;
            session: string;
        };
    };
}
export type ActiveRun = components['schemas']['ActiveRun'];
export type Event = components['schemas']['Event'];
export type JsonObject = components['schemas']['JsonObject'];
export type EventPage = components['schemas']['EventPage'];
export type IssuedToken = components['schemas']['IssuedToken'];
export type Principal = components['schemas']['Principal'];
export type Receipt = components['schemas']['Receipt'];
export type Redactions = components['schemas']['Redactions'];
export type SeqRange = components['schemas']['SeqRange'];
export type Session = components['schemas']['Session'];
export type ForkOrigin = components['schemas']['ForkOrigin'];
