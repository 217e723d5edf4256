package commands

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"time"
)

// Token returns a token with which a node admits a person to a room, and Centrifugo subscribes the person to the channels, if any.
func Token(key, secret, name, room string, channels []string) string {
	claims := map[string]any{
		"iss": key, "sub": name, "exp": time.Now().Add(time.Hour).Unix(), "video": map[string]any{"room": room, "roomJoin": true},
	}
	if channels != nil {
		claims["channels"] = channels
	}
	payload, err := json.Marshal(claims)
	Check(err)
	encode := base64.RawURLEncoding.EncodeToString
	signed := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}
