{{/* How objects find the pods of all outbox relays. Their name differs from that of the servers, so that the servers' Services and
disruption budget do not match them. */}}
{{- define "ticketrail.relayPods" -}}
app.kubernetes.io/name: {{ include "ticketrail.name" . }}-outbox
{{- end }}

{{/* outbox.relays as JSON, checked, and with their defaults. `fullName` is the name of a relay's objects. */}}
{{- define "ticketrail.relays" -}}
{{- $see := printf "See %s#run-the-outbox-relay" (include "ticketrail.howTo" .) }}
{{- $relays := list }}
{{- range $given := (.Values.outbox).relays }}
{{- $defaults := dict "replicas" 2 "namespace" "default" "singleton" (printf "%s-outbox" .name) }}
{{- $relay := mergeOverwrite $defaults (dict "database" (dict "key" "url") "token" (dict "secret" "" "key" "token")) (deepCopy $given) }}
{{- $_ := set $relay "fullName" (printf "%s-outbox-%s" (include "ticketrail.name" $) .name) }}
{{- if gt (len $relay.fullName) 63 }}
{{- fail (printf "expected a name of at most 63 characters for the Service of a relay, but %q has %d. Shorten its name in outbox.relays" $relay.fullName (len $relay.fullName)) }}
{{- end }}
{{- if and $.Values.access.secret (not $relay.token.secret) }}
{{- fail (printf "expected a token for the relay %s, since access.secret is set, but it has no token.secret in outbox.relays. %s" .name $see) }}
{{- end }}
{{- range $other := $relays }}
{{- if eq $other.name $relay.name }}
{{- fail (printf "expected a name of its own for each of outbox.relays, but two are named %s" $relay.name) }}
{{- end }}
{{- /* One of them would stand by forever, and its database would have no relay. */}}
{{- if and (eq $other.namespace $relay.namespace) (eq $other.singleton $relay.singleton) }}
{{- fail (printf "expected a singleton of its own for each of outbox.relays, but %s and %s both have %s in the namespace %s. %s" $other.name $relay.name $relay.singleton $relay.namespace $see) }}
{{- end }}
{{- end }}
{{- $relays = append $relays $relay }}
{{- end }}
{{- toJson $relays }}
{{- end }}
