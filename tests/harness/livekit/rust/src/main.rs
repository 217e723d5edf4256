//! Server with LiveKit's Rust SDK, which takes some of the commands of `server.mjs` from stdin as JSON lines.

use std::{env, error::Error, io, time::Duration};

use livekit_api::access_token::{AccessToken, TokenVerifier};
use livekit_api::services::room::{CreateRoomOptions, RoomClient, UpdateParticipantOptions};
use livekit_api::webhooks::WebhookReceiver;
use serde_json::{Value, from_value, json};

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

async fn run(command: &Value, url: &str, key: &str, secret: &str) -> Result<Value, Box<dyn Error>> {
    let client = RoomClient::with_api_key(url, key, secret);
    let (first, second, third) = (&command[1], &command[2], &command[3]);
    Ok(match text(&command[0]) {
        "createToken" => {
            let token = AccessToken::with_api_key(key, secret)
                .with_grants(from_value(third.clone())?)
                .with_identity(text(&first["identity"]))
                .with_name(text(&first["name"]))
                .with_metadata(text(&first["metadata"]))
                .with_ttl(Duration::from_secs(from_value(first["ttl"].clone())?));
            json!(token.to_jwt()?)
        }
        "createRoom" => {
            let empty_timeout = from_value(first["emptyTimeout"].clone())?;
            let options = CreateRoomOptions {
                empty_timeout,
                metadata: text(&first["metadata"]).into(),
                ..Default::default()
            };
            json!(client.create_room(text(&first["name"]), options).await?)
        }
        "updateParticipant" => {
            let options = UpdateParticipantOptions {
                permission: from_value(third["permission"].clone())?,
                ..Default::default()
            };
            json!(
                client
                    .update_participant(text(first), text(second), options)
                    .await?
            )
        }
        "listParticipants" => json!(client.list_participants(text(first)).await?),
        "removeParticipant" => json!(client.remove_participant(text(first), text(second)).await?),
        "deleteRoom" => json!(client.delete_room(text(first)).await?),
        "receive" => {
            let receiver = WebhookReceiver::new(TokenVerifier::with_api_key(key, secret));
            json!(receiver.receive(text(first), text(second))?)
        }
        method => return Err(format!("unknown method {method}").into()),
    })
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = env::args().collect();
    let [_, url, key, secret] = &arguments[..] else {
        return Err("arguments: URL KEY SECRET".into());
    };
    for line in io::stdin().lines() {
        match run(&serde_json::from_str(&line?)?, url, key, secret).await {
            Ok(result) => println!("{}", json!({ "result": result })),
            Err(error) => println!("{}", json!({ "error": error.to_string() })),
        }
    }
    Ok(())
}
